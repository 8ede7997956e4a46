/**
 * Models how one saga moves between two processes (docs/design/work-scheduling.md). saga.ts assumes that only
 * the run with the latest claim can write. This model checks that assumption.
 *
 * A write is not atomic: the store first checks it, and commits it later.
 */
import type { Model, Move } from './explore.ts'

export interface ClaimRules {
  /** A write needs the current epoch of its process's lease. */
  readonly checksLease: boolean
  /**
   * The writes that lock the lease from their check until their commit, so that it cannot be revoked in
   * between. A job's transaction only reads the lease.
   */
  readonly locksLease: readonly (typeof WRITES)[number][]
  readonly checksHolder: boolean
  readonly checksEpoch: boolean
  /** A checked write keeps the saga from being claimed or released until it has committed. */
  readonly locksSaga: boolean
}

export interface ClaimFaults {
  /** A lease is revoked, although its process may still run. */
  pause: number
  /** A write gets no reply and is sent again, so that one copy can arrive at any later time. */
  duplicate: number
  /** A process drops the saga from memory, as in a stop, while it keeps its lease. */
  drop: number
  /** The store loses the latest claim, and everything after it. */
  failover: number
  /** A process prefetches the item, finds no slot for it, and hands it back. */
  handBack: number
}

interface Run {
  /** Numbers the claims. Only the checks read it. */
  readonly claim: number
  readonly process: number
  readonly leaseEpoch: number
  readonly epoch: number
}

interface Saga extends Run {
  isHeld: boolean
  /** The number of entries of `WRITES` that have committed. */
  written: number
}

interface Write {
  readonly run: Run
  readonly index: number
  isChecked: boolean
  isAwaited: boolean
}

interface World {
  saga: Saga | null
  beforeClaim: Saga | null
  readonly leases: number[]
  readonly runs: (Run | null)[]
  writes: Write[]
  claims: number
  isStartDenied: boolean
  hasStaleWrite: boolean
  readonly faultsLeft: ClaimFaults
}

const WRITES = ['start', 'park', 'call', 'transaction', 'park', 'end'] as const
/** The `index` of a hand-back, which is no part of the item's progress. It neither checks nor locks the lease. */
const HAND_BACK = -1
const nameOf = (index: number) => WRITES[index] ?? 'hand-back'

type Add = (label: string, change: (w: World) => unknown, fault?: keyof ClaimFaults) => void

export function claimModel(rules: ClaimRules, faults: Partial<ClaimFaults>): Model<World> {
  function isAccepted({ saga, leases }: World, { run, index }: Write): boolean {
    if (rules.checksLease && index !== HAND_BACK && leases[run.process] !== run.leaseEpoch) return false
    if (WRITES[index] === 'start') return true
    if (rules.checksHolder && saga?.process !== run.process) return false
    return !rules.checksEpoch || saga?.epoch === run.epoch
  }

  function addWriteMoves(now: World, write: Write, i: number, add: Add): void {
    const what = `"${nameOf(write.index)}" of claim ${write.run.claim}`
    if (write.isChecked) add(`${what} commits`, (w) => commit(w, i))
    else if (isAccepted(now, write))
      add(`${what} is checked`, (w) => Object.assign(w.writes[i] as Write, { isChecked: true }))
    else
      add(`${what} is refused`, (w) => {
        w.writes.splice(i, 1)
        if (write.isAwaited) drop(w, write.run.process)
      })
    if (!write.isChecked)
      add(`${what} is sent again`, (w) => w.writes.push({ ...write, isAwaited: false }), 'duplicate')
  }

  function addProcessMoves({ saga, runs, writes, leases }: World, p: number, add: Add): void {
    const checked = writes.filter(({ isChecked }) => isChecked)
    if (
      !checked.some(
        ({ run, index }) => run.process === p && rules.locksLease.some((name) => name === nameOf(index)),
      )
    )
      add(`the lease of process ${p} is revoked`, (w) => (w.leases[p] as number)++, 'pause')
    if (runs[p] !== null) add(`process ${p} drops the saga`, (w) => drop(w, p), 'drop')
    if (saga === null || saga.written === WRITES.length || (rules.locksSaga && checked.length > 0)) return
    if (!saga.isHeld && runs[p] === null) add(`process ${p} claims the saga`, (w) => claim(w, p))
    if (!saga.isHeld && runs[p] === null)
      add(`process ${p} prefetches it, and hands it back`, (w) => prefetch(w, p), 'handBack')
    const isLost = leases[saga.process] !== saga.leaseEpoch || (saga.process === p && runs[p] === null)
    if (saga.isHeld && isLost)
      add(`process ${p} releases the saga`, (w) => {
        w.saga = { ...saga, isHeld: false, epoch: saga.epoch + 1, claim: 0 }
      })
  }

  const first: Run = { claim: 1, process: 0, leaseEpoch: 1, epoch: 1 }
  return {
    initial: {
      saga: null,
      beforeClaim: null,
      leases: [1, 1],
      runs: [first, null],
      writes: [{ run: first, index: 0, isChecked: false, isAwaited: true }],
      claims: 1,
      isStartDenied: false,
      hasStaleWrite: false,
      faultsLeft: { pause: 0, duplicate: 0, drop: 0, failover: 0, handBack: 0, ...faults },
    },
    next(now) {
      const moves: Move<World>[] = []
      const json = JSON.stringify(now)
      const add: Add = (label, change, fault) => {
        if (fault !== undefined && now.faultsLeft[fault] === 0) return
        const state: World = JSON.parse(json) // faster than structuredClone
        if (fault !== undefined) state.faultsLeft[fault] -= 1
        change(state)
        moves.push({ label, state, isFault: fault !== undefined })
      }
      for (const [i, write] of now.writes.entries()) addWriteMoves(now, write, i, add)
      for (const process of [0, 1]) addProcessMoves(now, process, add)
      if (now.beforeClaim !== null) add('a failover loses the claim', failOver, 'failover')
      if (now.saga === null && now.leases[0] !== first.leaseEpoch && !now.isStartDenied)
        add('the caller learns that the start has failed', (w) => Object.assign(w, { isStartDenied: true }))
      return moves
    },
    problem({ saga, isStartDenied, hasStaleWrite }) {
      if (isStartDenied && saga !== null) return 'a start commits after it was reported as failed'
      return hasStaleWrite ? 'a former holder changes the saga' : undefined
    },
    problemAtEnd: ({ saga }) => (saga && saga.written < WRITES.length ? 'the saga is forgotten' : undefined),
  }
}

function hold(w: World, process: number): Run {
  const saga = w.saga as Saga
  const run = { claim: ++w.claims, process, leaseEpoch: w.leases[process] as number, epoch: saga.epoch + 1 }
  if (w.faultsLeft.failover > 0) w.beforeClaim = saga
  w.saga = { ...saga, ...run, isHeld: true }
  return run
}

function claim(w: World, process: number): void {
  const run = hold(w, process)
  w.runs[process] = run
  w.writes.push({ run, index: (w.saga as Saga).written, isChecked: false, isAwaited: true })
}

function prefetch(w: World, process: number): void {
  w.writes.push({ run: hold(w, process), index: HAND_BACK, isChecked: false, isAwaited: false })
}

function commit(w: World, i: number): void {
  const { run, index, isAwaited } = w.writes.splice(i, 1)[0] as Write
  const leaves = ['park', 'end', 'hand-back'].includes(nameOf(index))
  w.saga ??= { ...run, isHeld: true, written: 0 }
  // Rows only move forward, so a repeated start or call changes nothing.
  if (leaves ? w.saga.isHeld : w.saga.written <= index) {
    w.hasStaleWrite ||= w.saga.claim !== run.claim
    if (index !== HAND_BACK) w.saga.written = index + 1
    if (leaves) w.saga.isHeld = false
  }
  if (isAwaited && leaves) drop(w, run.process)
  else if (isAwaited) w.writes.push({ run, index: index + 1, isChecked: false, isAwaited })
}

function drop(w: World, process: number): void {
  w.runs[process] = null
  for (const write of w.writes) if (write.run.process === process) write.isAwaited = false
}

/** The connections break, and each process sends its write again to the new server. */
function failOver(w: World): void {
  w.saga = w.beforeClaim
  w.beforeClaim = null
  w.writes = w.writes.filter(({ isAwaited }) => isAwaited).map((write) => ({ ...write, isChecked: false }))
}
