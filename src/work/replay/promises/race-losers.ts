/**
 * Recognizes the calls that have lost a `Promise.race` or `Promise.any`. Nothing aborts them, so a charge can succeed
 * after the saga has sent an invoice instead. Each replay comes to the same conclusion, because it only depends on the
 * order in which the code receives outcomes.
 */

export type Racer = 'race' | 'any'

/** What the code has done with the promise of a call, and with the promises that it has derived from that one. */
export interface RaceMember {
  /** True for a sleep or a receive. */
  readonly isWait: boolean
  /** How often the code has awaited one of the promises, or attached a handler. Races do not count. */
  handlers: number
  /** Set if the call has lost its latest race. `depth` is the number of handlers between the call and that race. */
  lost?: { readonly depth: number; readonly toWait: boolean } | undefined
}

const winners = new WeakMap<object, RaceMember>()

/** Returns the handlers that record how a promise fares in `race`, which is any object that its members share. */
export function enterRace(
  race: object,
  racer: Racer,
  { usage, depth }: { readonly usage: RaceMember; readonly depth: number },
): [onFulfilled: () => void, onRejected: () => void] {
  function onSettled(): void {
    const winner = winners.get(race) ?? usage
    winners.set(race, winner)
    usage.lost = winner === usage ? undefined : { depth, toWait: winner.isWait }
  }
  return [onSettled, racer === 'race' ? onSettled : () => {}]
}

/**
 * True if the call has lost, and its outcome went nowhere but into that race. A pool races its steps for a free slot,
 * and takes their outcomes in a handler before the race. So such a handler counts, unless the winner was a wait.
 */
export function isIgnoredLoser({ lost, handlers }: RaceMember): boolean {
  return lost !== undefined && handlers === lost.depth && (lost.depth === 0 || lost.toWait)
}

/** Call it in the getter `constructor` of a promise. Only the stack shows who is asking. */
export function callingRacer(): Racer | undefined {
  const { stackTraceLimit, prepareStackTrace } = Error
  try {
    // The frames are the getter and its caller.
    Reflect.set(Error, 'stackTraceLimit', 2)
    Reflect.set(Error, 'prepareStackTrace', (_: unknown, sites: NodeJS.CallSite[]) => sites[1])
    const here: { stack?: NodeJS.CallSite } = {}
    Error.captureStackTrace(here, callingRacer)
    const name = here.stack?.getFileName?.() ? undefined : here.stack?.getFunctionName?.()
    return name === 'race' || name === 'any' ? name : undefined
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
    Reflect.set(Error, 'prepareStackTrace', prepareStackTrace)
  }
}
