// Version vectors, hybrid logical clocks, and conflict-free replicated data types (CRDTs).

export { type GrowCounter, gCounter, pnCounter, type UpDownCounter } from './counters.ts'
export { compareVersions, type DottedVersion, dottedVersion } from './dotted-version.ts'
export { createHybridClock, type HybridClock, type HybridClockOptions } from './hybrid-clock.ts'
export { type LastWriterWins, type LastWriterWinsKind, lastWriterWins } from './last-writer-wins.ts'
export { type Mergeable, type MergeableOptions, mergeable, sameState } from './mergeable.ts'
export { type MultiValue, type MultiValueKind, multiValue } from './multi-value.ts'
export {
  type ObservedRemoveSet,
  type ObservedRemoveSetKind,
  observedRemoveSet,
} from './observed-remove-set.ts'
export type { CausalOrder } from './order.ts'
export { compareHlcTimestamps, decodeHlcTimestamp, encodeHlcTimestamp, type HlcTimestamp } from './stamp.ts'
export {
  compareVectors,
  type Dot,
  decodeVector,
  emptyVector,
  encodeVector,
  includesDot,
  incrementVector,
  mergeVectors,
  nextDot,
  type ReplicaId,
  type VersionVector,
} from './version-vector.ts'
