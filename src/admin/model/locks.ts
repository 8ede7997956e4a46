import type { TextFilter } from './lists.ts'

export interface LocksAndLeases {
  /** The held locks, longest held first. */
  readonly locks: readonly HeldLockView[] | null
  /** A notice for the operator if only some locks were searched, otherwise null. */
  readonly locksNote: string | null
  /** Leases that have not expired. */
  readonly leases: readonly LeaseView[] | null
  /** True if `leases` was truncated to 1,000 entries. */
  readonly hasMoreLeases: boolean
}

/** Selects lock holders. Without `name`, at most 10,000 held locks are searched. */
export interface LockFilter extends TextFilter {
  /** The name of the lock. Default: any. */
  readonly name?: string
  /** The name of the holder. Default: any. */
  readonly holder?: string
  /** The name of a lock or of a holder, or a text to find in those. Default: none. */
  readonly search?: string
}

export interface HeldLockView {
  readonly name: string
  readonly holders: readonly LockEntryView[]
  readonly waiters: readonly LockEntryView[]
}

export interface LockEntryView {
  readonly holder: string
  readonly mode: 'exclusive' | 'shared' | 'semaphore'
  readonly token: string
  readonly ageMs: number | null
  readonly leftMs: number | null
}

export interface LeaseView {
  readonly scope: string
  readonly name: string
  readonly owner: string
  readonly epoch: string
  readonly leftMs: number
}
