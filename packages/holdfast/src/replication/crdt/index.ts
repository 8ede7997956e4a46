// Version vectors, hybrid logical clocks, and conflict-free replicated data types (CRDTs).

export { type GrowCounter, growCounter, type UpDownCounter, upDownCounter } from './counters.ts'
export { compareVersions, type DottedVersion, dottedVersion } from './dotted-version.ts'
export { type HybridClock, type HybridClockOptions, hybridClock } from './hybrid-clock.ts'
export { type LastWriterWins, type LastWriterWinsKind, lastWriterWins } from './last-writer-wins.ts'
export { type Mergeable, type MergeableOptions, mergeable, sameState } from './mergeable.ts'
export { type MultiValue, type MultiValueKind, multiValue } from './multi-value.ts'
export {
  type ObservedRemoveMap,
  type ObservedRemoveMapKind,
  observedRemoveMap,
} from './observed-remove-map.ts'
export {
  type ObservedRemoveSet,
  type ObservedRemoveSetKind,
  observedRemoveSet,
} from './observed-remove-set.ts'
export type { CausalOrder } from './order.ts'
export { compareStamps, decodeStamp, encodeStamp, type Stamp } from './stamp.ts'
export {
  bumpVector,
  compareVectors,
  type Dot,
  decodeVector,
  emptyVector,
  encodeVector,
  includesDot,
  mergeVectors,
  nextDot,
  type ReplicaId,
  type VersionVector,
} from './version-vector.ts'
