// holdfast/lock: distributed locks, leaders, fencing tokens, row locks and optimistic locking.

export type { Leader, Term } from '../../concurrency/lock/election.ts'
export type { LockEntryInfo, LockInfo, LockMode } from '../../concurrency/lock/engine.ts'
export type {
  ExclusiveLock,
  HeldLock,
  LockSet,
  SemaphorePermit,
  SharedLock,
} from '../../concurrency/lock/held-lock.ts'
export type {
  AcquireLockOptions,
  Locks,
  SemaphoreOptions,
  TryAcquireOptions,
} from '../../concurrency/lock/locks.ts'
export {
  type MergeFieldsOptions,
  type MergeOptions,
  mergeFields,
  type RowMerge,
} from '../../concurrency/optimistic/merge.ts'
export type {
  Changes,
  GivenVersion,
  RowKey,
  Version,
  Versioned,
  VersionOptions,
} from '../../concurrency/optimistic/version.ts'
export type { FencedLock, FenceOptions } from '../../primitives/fence/fence.ts'
export type { RowOf, RowOptions, RowSchema } from '../../store/row-schema.ts'
export type { LockStrength, LockWait } from '../../store/sql/dialect.ts'
export type { LockRowsOptions, Where } from '../../store/store.ts'
export {
  type CreateLocksOptions,
  createLocks,
  defineLeader,
  fence,
  type LeaderDefinition,
  type LeaderOptions,
  type UnfencedLocksOptions,
} from '../locks.ts'
export { lockRows, mergeVersioned, readVersioned, updateVersioned } from '../rows.ts'
