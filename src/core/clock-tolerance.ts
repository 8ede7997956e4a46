/**
 * A stored time that is further ahead than its writer can have intended, by more than this, shows that a clock was wrong.
 * Smaller differences are normal between machines, and their effect ends within this time.
 * @see docs/explanation/wrong-clocks.md
 */
export const CLOCK_TOLERANCE_MS = 60_000
