/**
 * The largest difference between the clocks of two machines that counts as normal. If a stored time is later
 * than expected by more than this amount, a clock was wrong. A smaller difference needs no repair, because
 * its effect passes quickly.
 * @see docs/explanation/wrong-clocks.md
 */
export const CLOCK_TOLERANCE_MS = 60_000
