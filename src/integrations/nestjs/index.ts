export { HoldfastHealthIndicator, type IndicatorResult } from './health-indicator.ts'
export { HoldfastModule, type HoldfastModuleAsyncOptions, type HoldfastModuleOptions } from './module.ts'
export { HOLDFAST, HOLDFAST_WORKER } from './tokens.ts'
