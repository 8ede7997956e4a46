/**
 * The guards in the async context of a caller, as a list that leads from the latest to the earliest. Thousands of parallel tasks
 * may each add one to the same context, so the contexts share their earlier links.
 */
import { AsyncVariable } from '../../../core/diagnostics/async-variable.ts'
import { sharedByCopies } from '../../engine/shared-by-copies.ts'
import type { Store, TransactionOptions } from '../../store.ts'
import type { Guard, LockGuard } from '../guard.ts'
import type { OwnScope } from '../own-scope.ts'

export interface GuardSource {
  /** Guards run in the order of their names, so that they cannot deadlock. */
  readonly name: string
  /** True once it guards no new transactions. That is final. */
  readonly hasEnded: boolean
  readonly lock?: LockGuard
  /** True if `later`, which has the same name, takes its place. */
  yieldsTo?(later: GuardSource): boolean
  guard(store: Store, mode: TransactionOptions): Guard<OwnScope> | undefined
}

export interface SourceGroup {
  /** Undefined while its locks have not been granted. */
  sources: readonly GuardSource[] | undefined
  /** True if `keepingLocks` has made it. */
  readonly isKept?: boolean
}

interface Link {
  readonly group: SourceGroup
  earlier: Link | undefined
}

const latest = sharedByCopies('guardLinks', () => new AsyncVariable<Link | undefined>())

export function runGuarded<T>(source: GuardSource, work: () => T): T {
  return latest.run(linkTo({ sources: [source] }), work)
}

/** Guards the rest of the calling function, and whatever it starts. Returns false if the runtime cannot do that. */
export function enterGuarded(group: SourceGroup): boolean {
  return latest.enter(linkTo(group))
}

/** Runs `work`, which sends statements that are already fenced, without the caller's guards. */
export function runUnguarded<T>(work: () => T): T {
  return hasLocks() ? latest.run(undefined, work) : work()
}

/** Returns undefined if the caller has never had a guard. */
export function guardSources(): GuardSource[] | undefined {
  if (latest.get() === undefined) return undefined
  const running = openGroups().flatMap(({ sources = [] }) => sources.filter(({ hasEnded }) => !hasEnded))
  if (running.length < 2) return running
  const byName = new Map(running.map((source) => [source.name, source]))
  const current = running.filter((source) => {
    const later = byName.get(source.name) as GuardSource
    return later.lock === source.lock || !source.yieldsTo?.(later)
  })
  const distinct = new Map(current.map((source) => [source.lock ?? source, source]))
  return [...distinct.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
}

export function hasLocks(): boolean {
  for (let link = latest.get(); link !== undefined; link = next(link))
    if (link.group.sources?.some(isHeldLock)) return true
  return false
}

/**
 * Keeps the caller's locks, and their guards, until `work` has settled, even if the caller does not await it. Work that `work`
 * starts in turn cannot prolong that, because a chain of such calls would never release a lock.
 */
export function keepingLocks<T>(work: () => T): T {
  if (!hasLocks()) return work()
  const current = new Set(guardSources()?.map(({ lock }) => lock))
  const isKeepable = (source: GuardSource) => isHeldLock(source) && current.has(source.lock)
  const locks = openGroups().flatMap(({ sources = [], isKept }) => (isKept ? [] : sources.filter(isKeepable)))
  const releases = locks.map(({ lock }) => lock?.keep())
  let isOver = false
  const kept = { hasEnded: { get: () => isOver } }
  const sources = locks.map((source): GuardSource => Object.create(source, kept))
  function end(): Promise<unknown> {
    isOver = true
    return Promise.all(releases.map((release) => release?.()))
  }
  let running: T
  try {
    running = latest.run(linkTo({ sources, isKept: true }), work)
  } catch (error) {
    void end()
    throw error
  }
  if (running instanceof Promise && running.constructor === Promise) return running.finally(end) as T
  // Another kind of promise may have methods that the caller needs.
  void (typeof Object(running).then === 'function' ? Object(running).then(end, end) : end())
  return running
}

function isHeldLock({ lock, hasEnded }: GuardSource): boolean {
  return lock !== undefined && !hasEnded
}

function linkTo(group: SourceGroup): Link {
  return { group, earlier: skipEnded(latest.get()) }
}

/** Returns the caller's groups, the earliest first. */
function openGroups(): SourceGroup[] {
  const groups: SourceGroup[] = []
  for (let link = latest.get(); link !== undefined; link = next(link)) groups.push(link.group)
  return groups.reverse()
}

/** Also unlinks the groups that have ended, so that a long-running function does not collect them. */
function next(link: Link): Link | undefined {
  link.earlier = skipEnded(link.earlier)
  return link.earlier
}

function skipEnded(first: Link | undefined): Link | undefined {
  let link = first
  while (link?.group.sources?.every(({ hasEnded }) => hasEnded)) link = link.earlier
  return link
}
