// holdfast/prometheus: metrics in Prometheus's text format.
import { type AnyHoldfast, internalsOf } from '../../api/internals.ts'
import { createMetrics as collect, type Metrics, type MetricsOptions } from './metrics.ts'

export type { Metrics, MetricsOptions }

/**
 * Starts collecting metrics, and returns a function that renders them. Counters and histograms cover the
 * whole process. Gauges, such as the backlog, are read from the database of `hf` when you render.
 *
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * const metrics = createMetrics(hf)
 * app.get('/metrics', async (_, response) => response.type(metrics.contentType).send(await metrics()))
 * ```
 */
export function createMetrics(hf: AnyHoldfast, options?: MetricsOptions): Metrics {
  return collect(internalsOf('createMetrics', hf).store, options)
}
