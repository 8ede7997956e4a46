/** On an idle machine, the services start within this time. */
const USUAL_START_MS = 2_500

/**
 * Estimates from the start-up time of the services how many times slower the demo must run. The result is 1 on an idle
 * machine, and grows by 1 for each second beyond the usual time.
 */
export function slownessOf(startMs: number): number {
  return 1 + Math.max(0, startMs - USUAL_START_MS) / 1_000
}
