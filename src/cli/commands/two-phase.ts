import { isHoldfastError } from '../../core/errors.ts'
import { printAge } from '../../core/print-age.ts'
import { audited } from '../../operations/audit.ts'
import {
  findShares,
  listLogs,
  type PreparedShare,
  previewRecovery,
  readLog,
} from '../../operations/two-phase.ts'
import type { Store } from '../../store/index.ts'
import {
  createTwoPhase,
  type DecisionRow,
  type RecoveryReport,
  type TwoPhase,
} from '../../two-phase/index.ts'
import type { DecisionFilter } from '../../two-phase/log.ts'
import { IN_DOUBT_MS } from '../../two-phase/options.ts'
import { actorOf } from '../actor.ts'
import { parseAge } from '../age.ts'
import { CliError } from '../cli-error.ts'
import { type Command, EXIT, type Given, hasFlag, type OptionSpec, textValue } from '../command.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { withParticipants } from '../participants.ts'
import { alignColumns } from '../text-table.ts'

const LOG_OPTIONS: Readonly<Record<string, OptionSpec>> = {
  ...STORE_OPTIONS,
  store: {
    type: 'string',
    value: 'URL',
    summary: 'the store with the log of decisions; default: the environment variable HOLDFAST_STORE',
  },
  'log-name': {
    type: 'string',
    value: 'NAME',
    summary: 'the `name` given to createTwoPhase; default default',
  },
}

const ABOUT_PARTICIPANTS =
  'Participants are given as NAME=postgres://…, with the names that createTwoPhase knows them by, and as their role.'

const list: Command = {
  name: 'two-phase list',
  summary: 'list decisions that are not carried out, and what is prepared',
  description: `${ABOUT_PARTICIPANTS}\nReads only.`,
  positionals: ['PARTICIPANT...?'],
  options: {
    ...LOG_OPTIONS,
    all: { type: 'boolean', summary: 'also decisions that every participant has carried out' },
  },
  examples: [
    { line: 'holdfast two-phase list --store postgres://app@db/orders', does: 'the decisions of this log' },
    {
      line: 'holdfast two-phase list payments=postgres://app@pay/payments',
      does: 'and what that database holds prepared; the log comes from HOLDFAST_STORE',
    },
  ],
  run: (given) =>
    withLog(given, given.positionals, async (log) => {
      const { label } = log
      const { decisions, prepared, unreachable } = await read(log, { finished: hasFlag(given, 'all') })
      return {
        exitCode: unreachable.length > 0 ? EXIT.unreachable : EXIT.ok,
        text: [
          label,
          '',
          ...printDecisions(decisions),
          '',
          ...printShares(prepared),
          ...printUnreachable(unreachable),
        ],
        data: { store: label, decisions, prepared, unreachable },
      }
    }),
}

const show: Command = {
  name: 'two-phase show',
  summary: 'show one two-phase transaction: its decision, and who holds a share of it',
  description: ABOUT_PARTICIPANTS,
  positionals: ['ID', 'PARTICIPANT...?'],
  options: LOG_OPTIONS,
  examples: [
    {
      line: 'holdfast two-phase show 3f0c5d1e9a7b42c68d10aa55 payments=postgres://app@pay/payments',
      does: 'the id is in the error, the warning, and the name of the prepared transaction',
    },
  ],
  run: (given) =>
    withLog(given, given.positionals.slice(1), async (log) => {
      const id = given.positionals[0] as string
      const { decisions, prepared, unreachable } = await read(log, { ids: [id], finished: true })
      if (decisions.length === 0 && prepared.length === 0 && unreachable.length === 0) {
        throw new CliError(
          'NOT_FOUND',
          EXIT.problem,
          `nothing is known of "${id}": it was carried out and forgotten, or never decided, which means that it was rolled back`,
        )
      }
      return {
        exitCode: EXIT.ok,
        text: [...printDecisions(decisions), '', ...printShares(prepared), ...printUnreachable(unreachable)],
        data: { id, decision: decisions[0] ?? null, prepared, unreachable },
      }
    }),
}

const recover: Command = {
  name: 'two-phase recover',
  summary: 'settle what a coordinator has left behind',
  description: [
    'Carries out decisions, and aborts what is prepared without one and older than --in-doubt. Safe beside running',
    'coordinators and recoverers. Touches only transactions of this log, prepared by the role given, in the database given.',
    ABOUT_PARTICIPANTS,
    'Ends with 1 when something is left over, with 2 when a participant cannot be reached.',
  ].join('\n'),
  positionals: ['PARTICIPANT', 'PARTICIPANT...?'],
  options: {
    ...LOG_OPTIONS,
    'in-doubt': { type: 'string', value: 'AGE', summary: 'abort what is undecided for longer; default 15s' },
    'dry-run': { type: 'boolean', summary: 'say what would be done, and do nothing' },
  },
  examples: [
    {
      line: 'holdfast two-phase recover payments=postgres://app@pay/payments stock=postgres://app@stock/stock --dry-run',
      does: 'what would be committed, and what rolled back?',
    },
    { line: 'holdfast two-phase recover payments=postgres://app@pay/payments', does: 'do it' },
  ],
  run(given) {
    const age = textValue(given, 'in-doubt')
    const inDoubtMs = age === undefined ? IN_DOUBT_MS : parseAge('in-doubt', age)
    return withLog(given, given.positionals, async ({ store, participants = {}, name: log, id }) => {
      const twoPhase = createTwoPhase(store, { participants, name: log, owner: 'holdfast two-phase' })
      if (hasFlag(given, 'dry-run')) return planned(twoPhase, id, inDoubtMs)
      const report = await audited(
        store,
        { actor: actorOf(given), action: 'two-phase.recover', item: log, filter: { log, inDoubtMs } },
        () => twoPhase.recover({ inDoubtMs }),
        ({ pending, unreachable }) => (pending.length + unreachable.length === 0 ? 'done' : 'unknown'),
      )
      const left = report.pending.filter((p) => !report.unreachable.includes(p.participant))
      return {
        exitCode: report.unreachable.length > 0 ? EXIT.unreachable : left.length > 0 ? EXIT.problem : EXIT.ok,
        text: [
          `committed ${report.committed}, rolled back ${report.rolledBack}, too young to judge ${report.waiting}`,
          ...printPending(report),
          ...printUnreachable(report.unreachable),
        ],
        data: {
          ...report,
          pending: report.pending.map(({ error, ...p }) => ({ ...p, error: messageOf(error) })),
          dryRun: false,
        },
      }
    })
  },
}

export const twoPhaseCommands: readonly Command[] = [list, show, recover]

async function planned(twoPhase: TwoPhase, logId: string | undefined, inDoubtMs: number) {
  const { would, unreachable } = await previewRecovery(twoPhase, logId, inDoubtMs)
  const rows = would.map((w) => [w.id, w.participant, `would ${w.action}`, printAge(w.ageMs)])
  const table =
    rows.length === 0
      ? ['nothing is prepared']
      : alignColumns([['id', 'participant', 'action', 'age'], ...rows])
  return {
    exitCode: unreachable.length > 0 ? EXIT.unreachable : EXIT.ok,
    text: [...table, ...printUnreachable(unreachable)],
    data: { would, unreachable, dryRun: true },
  }
}

interface OpenedLog {
  readonly store: Store
  readonly label: string
  readonly participants: Readonly<Record<string, Store>> | undefined
  readonly name: string
  /** Undefined if the default log was never used. */
  readonly id: string | undefined
}

function withLog<T>(
  given: Given,
  addresses: readonly string[],
  use: (log: OpenedLog) => Promise<T>,
): Promise<T> {
  const named = textValue(given, 'log-name')
  const name = named ?? 'default'
  return withParticipants(given, addresses, (stores) =>
    withStore(given, async ({ store, label }) => {
      const logs = await listLogs(store)
      const id = logs.find((log) => log.name === name)?.id
      // A mistyped name must not look like a log without open transactions.
      if (id === undefined && named !== undefined) {
        const names = logs.map((log) => `"${log.name}"`).join(', ') || 'none'
        throw new CliError('NOT_FOUND', EXIT.problem, `this store has no log "${name}"; it has ${names}`)
      }
      return use({ store, label, name, id, participants: addresses.length === 0 ? undefined : stores })
    }),
  )
}

async function read({ store, participants, id }: OpenedLog, filter: DecisionFilter) {
  const { shares, unreachable } = await findShares({ store, participants, statementTimeoutMs: 5_000 })
  return { ...(await readLog(store, id, shares, filter)), unreachable }
}

function printDecisions(decisions: readonly DecisionRow[]): string[] {
  if (decisions.length === 0) return ['decisions: none that is not carried out']
  const rows = decisions.map((d) => [
    d.id,
    d.decision,
    d.participants.join(', ') || '-',
    d.finishedAtMs === undefined ? 'open' : 'carried out',
    printAge(d.ageMs),
    d.decidedBy,
  ])
  return alignColumns([['decision', 'is', 'participants', 'state', 'age', 'decided by'], ...rows])
}

function printShares(shares: readonly PreparedShare[]): string[] {
  if (shares.length === 0) return ['prepared: nothing']
  const rows = shares.map((s) => [s.id, s.participant, s.decision ?? 'in doubt', printAge(s.ageMs), s.gid])
  return alignColumns([['prepared', 'participant', 'decision', 'age', 'name in the database'], ...rows])
}

function printPending({ pending }: RecoveryReport): string[] {
  return pending.map(
    (p) => `left over: ${p.id} at ${p.participant} (${p.decision ?? 'in doubt'}): ${messageOf(p.error)}`,
  )
}

function printUnreachable(names: readonly string[]): string[] {
  return names.map((name) => `participant "${name}" cannot be reached`)
}

function messageOf(error: unknown): string {
  if (isHoldfastError(error)) return `${error.code}: ${error.message}`
  return error instanceof Error ? error.message : 'not asked'
}
