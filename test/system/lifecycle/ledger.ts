/** Everything that the application and its operators did and were told. Holdfast cannot reach it. */
import { type Order, sellersOf, type Version } from './plan.ts'

export interface Effect {
  /** The id of an order, or the name of a schedule. */
  readonly subject: string
  readonly step: string
  readonly phase: string
  readonly atMs: number
  /** The start of the transaction that committed the effect. */
  readonly beganMs?: number
  /** The idempotency key, if another service has received one. */
  readonly key?: string
}

export interface OrderRecord {
  readonly order: Order
  readonly sentAtMs: number
  /** Undefined while the customer has no answer. */
  acceptedAtMs?: number
  unsentSignals: string[]
  /** The saga as operators last saw it. It cannot have ended before `activeAtMs`. */
  seen: { readonly state: string; readonly why: string; readonly activeAtMs: number }
  isSagaDeleted?: boolean
  /** The progress that the customer has last seen, and the number of times that the saga had gone back by then. */
  progress?: { readonly value: number; readonly restarts: number }
  /** The effects whose repetition an operator has accepted, once for each time. */
  readonly acceptedRepeats: string[]
  /** The accepted actions. `step` names the consumer of an event, or the step to which a saga went back. */
  readonly actions: { readonly action: string; readonly atMs: number; readonly step?: string }[]
}

export interface Period {
  readonly fromMs: number
  toMs: number
}

export type Invariant =
  | 'no effect happens twice'
  | 'accepted work takes effect'
  | 'an accepted action takes effect'
  | 'events of a key stay in order'
  | 'ordered jobs of a key stay in order'
  | 'work ends without an operator'
  | 'no due saga waits beside a free slot'
  | 'a schedule runs only its ticks'
  | 'runs of a schedule do not overlap'
  | 'nothing is deleted early'
  | 'expired rows are deleted'
  | 'cost stays flat'
  | 'status tells the truth'
  | 'progress only moves forward'
  | 'calls and processes do not fail'
  | 'nothing acts on a lost commit'

/** What must have happened, so that the invariants were put to the test. The fixed seeds cover all of it. */
export const SITUATIONS = [
  'an ORM is used',
  'a worker is killed',
  'the reply to an effect is lost',
  'a retention nearly ends',
  'a saga times out',
  'a cancellation is accepted',
  'a cancellation is refused',
  'a failed saga is retried',
  'a retry is refused, because it may repeat an effect',
  'a repeat is accepted',
  'a saga goes back to a step',
  'a reservation runs again',
  'a dead letter is retried',
  'a start is undone',
  'progress advances',
] as const
export type Situation = (typeof SITUATIONS)[number]

export interface Violation {
  readonly invariant: Invariant
  readonly subject: string
  readonly found: string
}

export class Ledger {
  /** Returns the time on the store's clock. */
  readonly now: () => number
  readonly orders = new Map<string, OrderRecord>()
  readonly externalEffects: Effect[] = []
  /** The other services' answers, by subject. Searching one long list would block the process for seconds. */
  readonly answers = new Map<string, { step: string; status: number; atMs: number }[]>()
  /** The times in which each version was deployed, whether or not its worker ran. */
  readonly deployed: (Period & { readonly version: Version })[] = []
  readonly manualRuns: (Period & { readonly schedule: string })[] = []
  /** The consumer `crm` must handle every event after this time. Infinite while it is removed. */
  crmSinceMs = Number.POSITIVE_INFINITY
  /** The times at which workers lost their leases without an orderly stop. */
  readonly crashes: number[] = []
  readonly events: { atMs: number; text: string }[] = []
  readonly violations: Violation[] = []
  /** Counts the operator's actions on sagas. One that has begun may have committed before its order records it. */
  readonly sagaActions = { begun: 0, recorded: 0 }
  /** The ids of the short jobs that were started in backlogs. */
  readonly letters: string[] = []
  readonly situations = new Set<Situation>()

  constructor(now: () => number) {
    this.now = now
  }

  report(invariant: Invariant, subject: string, found: string): void {
    this.violations.push({ invariant, subject, found })
  }

  /** Returns the sellers that the latest reservation of an order has found. */
  sellersOf(id: string): string[] {
    const { key } =
      this.externalEffects.findLast((e) => e.subject === id && e.step === 'reserve' && e.phase === 'do') ?? {}
    return key === undefined ? [] : sellersOf(key)
  }

  /** Returns the order that the id of a saga, a child or an event belongs to. */
  orderOf(id: string): OrderRecord | undefined {
    return this.orders.get(/^order-\d+-\d+/.exec(id)?.[0] ?? '')
  }
}

export const had = ({ actions }: OrderRecord, ...names: string[]): boolean =>
  actions.some(({ action }) => names.includes(action))

export const isActive = (state: string): boolean =>
  ['scheduled', 'queued', 'running', 'retrying', 'waiting', 'compensating'].includes(state)
