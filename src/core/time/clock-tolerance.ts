/**
 * The clocks of two machines may normally differ by this much. If a stored time is further in the future,
 * Holdfast assumes that a clock was wrong. Smaller errors pass quickly and need no repair.
 * @see docs/failures/wrong-clocks.md
 */
export const CLOCK_TOLERANCE_MS = 60_000
