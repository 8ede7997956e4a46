import type { Content, ErrorView } from './content.ts'
import type { Count } from './lists.ts'

export interface ReplicaView {
  readonly replica: string
  /** An upper bound on how far this replica lags behind. Null until it has caught up with every peer. */
  readonly staleMs: number | null
  readonly peers: readonly {
    readonly replica: string
    readonly heardAgoMs: number | null
    readonly pulledAgoMs: number | null
    readonly hasOursAgoMs: number | null
  }[]
  readonly records: Count
  readonly conflicts: Count
}

export interface ConflictSelection {
  /** The name of the collection. Default: any. */
  readonly collection?: string
  /** The key of the record. Default: any. */
  readonly key?: string
}

export interface ConflictSummary {
  readonly id: string
  readonly collection: string
  readonly key: string
  readonly policy: string
  readonly atMs: number
  readonly decision: 'value' | 'deleted' | 'siblings' | 'failed'
}

export interface ConflictDetails extends ConflictSummary {
  /** The conflicting writes. `value` is null if the write deleted the record. */
  readonly sides: readonly { readonly replica: string; readonly at: string; readonly value: Content | null }[]
  /** The values that were kept when the conflict was resolved. */
  readonly values: readonly Content[]
  /** The error of the merge function. */
  readonly error: ErrorView | null
}
