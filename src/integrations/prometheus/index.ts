// holdfast/prometheus: metrics in Prometheus's text format.
export { createMetrics, type Metrics, type MetricsOptions } from './metrics.ts'
