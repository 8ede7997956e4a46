/**
 * Models the order of events (docs/design/sagas.md). The saga can be reloaded in every state.
 */
import type { Model, Move } from './explore.ts'

interface Row {
  /** The branch that made the call, and thus owns its idempotency key. */
  readonly branch: number
  isSettled: boolean
}

interface Concurrent {
  readonly rows: Row[]
  /** The positions of the calls in the order of their deliveries. */
  readonly recorded: number[]
  /** The calls that this run has made, by position. */
  made: { readonly branch: number; isDelivered: boolean }[]
  reloads: number
}

/** `Promise.all` over `branches` functions, each of which makes `calls` calls on one shared context. */
export function concurrentModel(
  { recordsOrder }: { readonly recordsOrder: boolean },
  branches = 3,
  calls = 2,
): Model<Concurrent> {
  function call(state: Concurrent, branch: number): void {
    if (state.made.filter((made) => made.branch === branch).length === calls) return
    state.rows[state.made.length] ??= { branch, isSettled: false }
    state.made.push({ branch, isDelivered: false })
  }
  function load(state: Concurrent): Concurrent {
    state.made = []
    for (let branch = 0; branch < branches; branch++) call(state, branch)
    return state
  }
  function deliver(state: Concurrent, position: number): void {
    const made = state.made[position] as Concurrent['made'][number]
    made.isDelivered = true
    if (recordsOrder && !state.recorded.includes(position)) state.recorded.push(position)
    call(state, made.branch)
  }
  return {
    initial: load({ rows: [], recorded: [], made: [], reloads: 0 }),
    next(state) {
      const awaited = state.recorded.find((position) => !state.made[position]?.isDelivered)
      const moves = state.made.flatMap(({ isDelivered }, position) => {
        if (isDelivered || position !== (awaited ?? position)) return []
        if (state.rows[position]?.isSettled)
          return [move(state, `deliver ${position}`, (next) => deliver(next, position))]
        return [
          move(state, `settle ${position}`, (next) =>
            Object.assign(next.rows[position] as Row, { isSettled: true }),
          ),
        ]
      })
      const reload = move(state, 'reload', (next) =>
        load(Object.assign(next, { reloads: state.reloads + 1 })),
      )
      return state.reloads < 2 ? [...moves, { ...reload, isFault: true }] : moves
    },
    problem: ({ made, rows }) =>
      made.some(({ branch }, position) => rows[position]?.branch !== branch)
        ? 'a call has the row of another branch'
        : undefined,
    problemAtEnd: ({ made }) =>
      made.filter((one) => one.isDelivered).length < branches * calls ? 'the replay is blocked' : undefined,
  }
}

type Event = 'signal' | 'timer'

interface Race {
  /** The events in the order of their stored times. */
  readonly happened: Event[]
  isSignalRead: boolean
  winner: Event | undefined
}

/** A race of a signal and a timer. The runner may act at any later time, and learns of the signal by a poll. */
export function raceModel(rules: {
  readonly usesStoredTime: boolean
  readonly readsBeforeTimer: boolean
}): Model<Race> {
  function decide(state: Race): void {
    if (rules.readsBeforeTimer && state.happened.includes('timer'))
      state.isSignalRead = state.happened.includes('signal')
    const known = state.happened.filter((event) => event === 'timer' || state.isSignalRead)
    state.winner = rules.usesStoredTime ? known[0] : known.toSorted()[0]
  }
  return {
    initial: { happened: [], isSignalRead: false, winner: undefined },
    next(state) {
      const { happened, isSignalRead, winner } = state
      if (winner !== undefined) return []
      const moves = (['signal', 'timer'] as const)
        .filter((event) => !happened.includes(event))
        .map((event) => move(state, event, (next) => next.happened.push(event)))
      if (happened.includes('signal'))
        moves.push(move(state, 'poll', (next) => Object.assign(next, { isSignalRead: true })))
      if (isSignalRead || happened.includes('timer')) moves.push(move(state, 'decide', decide))
      return moves
    },
    problem: ({ happened, winner }) =>
      winner === undefined || winner === happened[0] ? undefined : 'the later event wins',
    problemAtEnd: ({ winner }) => (winner === undefined ? 'the race has no winner' : undefined),
  }
}

function move<S>(state: S, label: string, change: (next: S) => unknown): Move<S> {
  const next = structuredClone(state)
  change(next)
  return { label, state: next, isFault: false }
}
