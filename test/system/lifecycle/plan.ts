/** Turns a seed into plain data: an application, a timeline, and the requests of its customers. */
import { makeProgram, type Program, type Step } from '../../work/program.ts'
import { type Dice, diceOf } from './dice.ts'

export const HOUR_MS = 3_600_000
export const DAY_MS = 24 * HOUR_MS

/** `shop` takes the requests and runs the sagas. `office` serves it as a participant, in the same database. */
export const SERVICES = ['shop', 'office'] as const
export type ServiceName = (typeof SERVICES)[number]

export interface Version {
  /** True if the sagas have the steps behind `s.patched`. */
  readonly isPatched: boolean
  /** The hour of the daily schedule `mailing`, if this version has it. */
  readonly mailingHour: number | null
  /** The period of the schedule `sweep`. */
  readonly sweepSeconds: number
  readonly mailConsumer: 'mail' | 'mailer'
  readonly hasCrm: boolean
}

export interface Application {
  readonly library: 'pg' | 'kysely'
  readonly retentionMs: Readonly<Record<ServiceName, number>>
  readonly jobConcurrency: number
  readonly versions: readonly Version[]
}

/** How other services answer. With `lost replies`, a call takes effect and then fails. */
const CONDITIONS = ['healthy', 'outage', 'errors', 'lost replies', 'slow'] as const
export type Condition = (typeof CONDITIONS)[number]

const HAPPENINGS = {
  /** Starts the next version, or the previous one. It runs with the old one until `finish deploy`. */
  'begin deploy': (dice: Dice) => ({ isRollback: dice.chance(0.35) }),
  'finish deploy': () => ({}),
  restart: (dice: Dice) => ({ service: dice.pick(SERVICES), times: dice.pick([1, 2, 8]) }),
  kill: (dice: Dice) => ({ service: dice.pick(SERVICES) }),
  'only drain': (dice: Dice) => ({ days: dice.pick([0, 45, 100]) }),
  'other services': (dice: Dice) => ({ condition: dice.pick(CONDITIONS) }),
  'open transaction': () => ({}),
  'open snapshot': () => ({}),
  operator: () => ({}),
  /** Jumps to shortly before the latest orders expire. */
  'retention nearly ends': () => ({}),
  'time passes': (dice: Dice) => ({ hours: dice.pick([7, 30, 8 * 24 + 5, 35 * 24 + 11, 70 * 24 + 17]) }),
  move: (dice: Dice) => ({ withSequences: dice.chance(0.4) }),
  migrate: () => ({}),
}
type Kind = keyof typeof HAPPENINGS
export type Happening = { [K in Kind]: { readonly kind: K } & ReturnType<(typeof HAPPENINGS)[K]> }[Kind]

/** Each event has its own seed, so that dropping an event does not change the others. */
export type TimelineEvent = Happening & { readonly number: number; readonly seed: number }

export interface Plan {
  readonly seed: number
  readonly application: Application
  readonly timeline: readonly TimelineEvent[]
  /** True if the run compares the pages that are read at its start and end. That needs thousands of rows. */
  readonly measuresCost: boolean
}

const WEIGHTS: Record<Kind, number> = {
  'begin deploy': 4,
  'finish deploy': 3,
  restart: 3,
  kill: 1,
  'only drain': 1,
  'other services': 5,
  'open transaction': 1,
  'open snapshot': 1,
  operator: 7,
  'retention nearly ends': 1,
  'time passes': 4,
  move: 1,
  migrate: 1,
}

/**
 * Each seed prefers some kinds of events, which makes long series of one kind likely.
 * @see Groce et al., "Swarm testing" (2012)
 */
export function makePlan(seed: number): Plan {
  const dice = diceOf(seed)
  const [patchedFrom, renamedFrom] = [1 + dice.below(2), 1 + dice.below(3)]
  const application: Application = {
    library: dice.pick(['pg', 'kysely']),
    retentionMs: { shop: dice.pick([7, 30, 90]) * DAY_MS, office: dice.pick([1, 7, 30]) * DAY_MS },
    jobConcurrency: dice.pick([2, 20]),
    versions: Array.from({ length: 4 }, (_, i) => ({
      isPatched: i >= patchedFrom,
      mailingHour: dice.chance(0.85) ? dice.below(24) : null,
      sweepSeconds: dice.pick([1, 2, 3]),
      mailConsumer: i >= renamedFrom ? 'mailer' : 'mail',
      hasCrm: dice.chance(0.5),
    })),
  }
  const kinds = (Object.keys(WEIGHTS) as Kind[]).flatMap((kind) =>
    Array<Kind>(WEIGHTS[kind] * dice.pick([1, 1, 3])).fill(kind),
  )
  const timeline = Array.from({ length: 32 }, (_, number) => {
    const kind = dice.pick(kinds)
    return { number, kind, ...HAPPENINGS[kind](dice), seed: dice.seed() } as TimelineEvent
  })
  return { seed, application, timeline, measuresCost: seed % 4 === 0 }
}

/** One idempotent request, which publishes an event and starts a saga. All three have its id. */
export interface Order {
  readonly id: string
  /** The key of the event. */
  readonly customer: string
  readonly delayMs: number
  /** True if the consumer `billing` always fails for it. */
  readonly isPoison: boolean
  /** True if its calls hang while other services are slow. */
  readonly isHeavy: boolean
  readonly saga: 'checkout' | 'job'
  readonly program: Program
  /** If set, the saga first reserves goods, and pays each of their sellers with this step. See `sellersOf`. */
  readonly payout: Step | undefined
  readonly totalTimeoutMs: number | undefined
  readonly compensates: boolean
  /** With `collected`, the code continues after a failure, and throws the first error at its end. */
  readonly errors: 'thrown' | 'wrapped' | 'collected'
}

export function makeOrder(id: string, dice: Dice): Order {
  const program = makeProgram(dice.seed(), { twoPhase: true })
  const isJob = dice.chance(0.3)
  const step = {
    kind: dice.pick(['local', 'own', 'other']),
    name: 'run',
    fails: 'never',
    compensates: true,
  } as const
  // Every deploy should meet sagas whose code it changes.
  const patches = dice.chance(0.5) ? [{ kind: 'patch', name: 'added', step } as const] : []
  const nodes = program.nodes.toSpliced(dice.below(program.nodes.length), 0, ...patches)
  const hasPivot = program.nodes.some(({ kind }) => kind === 'pivot')
  return {
    id,
    customer: `customer-${dice.below(8)}`,
    delayMs: dice.chance(0.15) ? dice.pick([300, DAY_MS]) : 0,
    isPoison: dice.chance(0.03),
    isHeavy: dice.chance(0.4),
    saga: isJob ? 'job' : 'checkout',
    program: isJob ? { ...program, nodes: [step], throws: false } : { ...program, nodes },
    payout: !isJob && dice.chance(0.4) ? { ...step, name: 'pay', compensates: dice.chance(0.3) } : undefined,
    totalTimeoutMs: dice.chance(0.2) ? dice.pick([1_000, 6 * HOUR_MS]) : undefined,
    compensates: !isJob && dice.chance(0.75),
    errors: dice.pick(hasPivot ? ['thrown', 'wrapped'] : ['thrown', 'thrown', 'wrapped', 'collected']),
  }
}

/** Each run of the reservation has its own key, and so finds other sellers. */
export function sellersOf(key: string): string[] {
  return ['ada', 'bob', 'cy'].filter((_, i) => i === 2 || Number.parseInt(key[i] as string, 16) >= 8)
}
