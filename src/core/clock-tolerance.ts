/**
 * The clock skew that counts as normal between machines. If a stored time exceeds its latest plausible value
 * by more than this, a clock was wrong. A smaller skew needs no repair, because its effect passes quickly.
 * @see docs/explanation/wrong-clocks.md
 */
export const CLOCK_TOLERANCE_MS = 60_000
