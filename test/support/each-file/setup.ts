/** Runs before each test file. Its hook runs after the file's own hooks. */
import { afterAll, vi } from 'vitest'
import { failpoints } from '../../../src/api/testing/failpoints.ts'
import '../sqlite.ts' // so that the library of `sqlite:FILE` does not depend on the order of the test files
import { runFileCleanups } from './cleanups.ts'

// For scripts/coverage.mjs. This process has already started, so only its children write their counters.
if (process.env.HOLDFAST_TEST_COVERAGE) process.env.NODE_V8_COVERAGE = process.env.HOLDFAST_TEST_COVERAGE

afterAll(async () => {
  // The next test file runs in this process too.
  failpoints.reset()
  vi.useRealTimers()
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
  await runFileCleanups()
})
