/**
 * The limits of tests that do not test a time limit. They only stop a test that hangs, and are so long that a busy machine
 * does not reach them.
 */

/** The longest wait for one thing. Pass it to a call that needs a `timeoutMs`. `until` and `expect.poll` have it by default. */
export const LONG_WAIT_MS = 120_000

/** The longest test or hook. */
export const LONG_TEST_MS = 2 * LONG_WAIT_MS
