export { type PruneOptions, pruneEffects } from './prune.ts'
export {
  type EffectOptions,
  type EffectsOptions,
  type LeaseEpoch,
  type Recorded,
  type RecordedEffects,
  recordEffect,
  recordEffects,
  type StoredEffect,
} from './record.ts'
export type { EffectKey } from './record-key.ts'
export { once, storeEffectResult } from './result.ts'
export { effectTables } from './tables.ts'
