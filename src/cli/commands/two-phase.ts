import { audited } from '../../admin/actions/audit.ts'
import {
  type BranchWithDecision,
  findPreparedBranches,
  listLogs,
  previewRecovery,
  readLog,
} from '../../admin/queries/two-phase.ts'
import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { printAge } from '../../core/text/print-age.ts'
import type { Store } from '../../store/store.ts'
import {
  type DecisionFilter,
  type DecisionRecord,
  listDecisions,
  markFinished,
} from '../../two-phase/decision-log.ts'
import { checkParticipants, IN_DOUBT_MS } from '../../two-phase/options.ts'
import type { RecoveryReport } from '../../two-phase/recover.ts'
import { operatorsTwoPhase, type TwoPhase } from '../../two-phase/two-phase.ts'
import { actorOf } from '../actor.ts'
import { parseAge } from '../age.ts'
import { CliError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type OptionSpec, textValue } from '../command.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { withParticipants } from '../participants.ts'
import { alignColumns } from '../text-table.ts'

const LOG_OPTIONS: Readonly<Record<string, OptionSpec>> = {
  ...STORE_OPTIONS,
  store: {
    type: 'string',
    value: 'URL',
    summary: 'the store that holds the decision log; default: the HOLDFAST_STORE environment variable',
  },
  'log-name': {
    type: 'string',
    value: 'NAME',
    summary: 'the `name` option of createTwoPhase; default "default"',
  },
}

const ABOUT_PARTICIPANTS =
  'Write each participant as NAME=postgres://…, with the same name as in your application.'

const listCommand: Command = {
  name: 'two-phase list',
  summary: 'list unfinished decisions and prepared transactions',
  description: `${ABOUT_PARTICIPANTS}\nThis command is read-only.`,
  positionals: ['PARTICIPANT...?'],
  options: {
    ...LOG_OPTIONS,
    all: { type: 'boolean', summary: 'include decisions that every participant has applied' },
  },
  examples: [
    {
      line: 'holdfast two-phase list --store postgres://app@db/orders',
      does: 'list the unfinished decisions in this store',
    },
    {
      line: 'holdfast two-phase list payments=postgres://app@pay/payments',
      does: 'also list the prepared transactions of a participant; the log comes from HOLDFAST_STORE',
    },
  ],
  run: (invocation) =>
    withLog(invocation, invocation.positionals, async (log) => {
      const { label } = log
      const { decisions, prepared, unreachable } = await read(log, { finished: hasFlag(invocation, 'all') })
      return {
        exitCode: unreachable.length > 0 ? EXIT.unreachable : EXIT.ok,
        text: [
          label,
          '',
          ...printDecisions(decisions),
          '',
          ...printPrepared(prepared),
          ...printUnreachable(unreachable),
        ],
        data: { store: label, decisions, prepared, unreachable },
      }
    }),
}

const showCommand: Command = {
  name: 'two-phase show',
  summary: 'show the decision for one transaction, and where it is still prepared',
  description: ABOUT_PARTICIPANTS,
  positionals: ['ID', 'PARTICIPANT...?'],
  options: LOG_OPTIONS,
  examples: [
    {
      line: 'holdfast two-phase show 3f0c5d1e9a7b42c68d10aa55 payments=postgres://app@pay/payments',
      does: 'take the id from an error, a log entry or the name of a prepared transaction',
    },
  ],
  run: (invocation) =>
    withLog(invocation, invocation.positionals.slice(1), async (log) => {
      const id = invocation.positionals[0] as string
      const { decisions, prepared, unreachable } = await read(log, { ids: [id], finished: true })
      if (decisions.length === 0 && prepared.length === 0 && unreachable.length === 0) {
        throw new CliError(
          'NOT_FOUND',
          EXIT.problem,
          `transaction "${id}" was not found: it has finished and was pruned, or it was rolled back without a decision`,
        )
      }
      return {
        exitCode: EXIT.ok,
        text: [
          ...printDecisions(decisions),
          '',
          ...printPrepared(prepared),
          ...printUnreachable(unreachable),
        ],
        data: { id, decision: decisions[0] ?? null, prepared, unreachable },
      }
    }),
}

const recoverCommand: Command = {
  name: 'two-phase recover',
  summary: 'finish the transactions that a coordinator has abandoned',
  description: [
    'Applies recorded decisions, and rolls back undecided transactions that are older than --in-doubt.',
    'Safe to run while coordinators and other recoveries are running. Affects only transactions that belong',
    "to this log and to the database of a participant's URL. The URL needs the role that prepared the",
    'transaction, a member of that role, or a superuser.',
    ABOUT_PARTICIPANTS,
    'Exits with 1 if a transaction remains unfinished or is partly lost, and with 2 if a participant cannot be reached.',
  ].join('\n'),
  positionals: ['PARTICIPANT', 'PARTICIPANT...?'],
  options: {
    ...LOG_OPTIONS,
    'in-doubt': {
      type: 'string',
      value: 'AGE',
      summary: 'roll back transactions undecided for longer than AGE; default 15s',
    },
    'dry-run': { type: 'boolean', summary: 'show the planned actions without running them' },
  },
  examples: [
    {
      line: 'holdfast two-phase recover payments=postgres://app@pay/payments stock=postgres://app@stock/stock --dry-run',
      does: 'show which transactions would be committed or rolled back',
    },
    { line: 'holdfast two-phase recover payments=postgres://app@pay/payments', does: 'run the recovery' },
  ],
  run(invocation) {
    const age = textValue(invocation, 'in-doubt')
    const inDoubtTimeoutMs = age === undefined ? IN_DOUBT_MS : parseAge('in-doubt', age)
    return withLog(
      invocation,
      invocation.positionals,
      async ({ store, participants = {}, name: log, id }) => {
        checkParticipants('holdfast two-phase recover', participants, store)
        const twoPhase = operatorsTwoPhase(store, participants, log, 'holdfast two-phase')
        if (hasFlag(invocation, 'dry-run')) return reportDryRun(twoPhase, id, inDoubtTimeoutMs)
        const report = await audited(
          store,
          {
            actor: actorOf(invocation),
            action: 'two-phase.recover',
            item: log,
            filter: { log, inDoubtTimeoutMs },
          },
          () => twoPhase.recover({ inDoubtTimeoutMs }),
          ({ pending, unreachable }) => (pending.length + unreachable.length === 0 ? 'done' : 'unknown'),
        )
        const isUnfinished =
          report.lost.length > 0 || report.pending.some((p) => !report.unreachable.includes(p.participant))
        const ifReachable = isUnfinished ? EXIT.problem : EXIT.ok
        return {
          exitCode: report.unreachable.length > 0 ? EXIT.unreachable : ifReachable,
          text: [
            `committed ${report.committed}, rolled back ${report.rolledBack}, waiting for a decision ${report.waiting}`,
            ...printPending(report),
            ...report.lost.map(({ id, lostIn }) => `LOST: ${id} in ${lostIn.join(', ')}`),
            ...printUnreachable(report.unreachable),
          ],
          data: {
            ...report,
            pending: report.pending.map(({ error, ...p }) => ({
              ...p,
              error: describeParticipantError(error),
            })),
            dryRun: false,
          },
        }
      },
    )
  },
}

const forgetCommand: Command = {
  name: 'two-phase forget',
  summary: 'close open decisions that recovery cannot finish',
  description: [
    'Use it after you have repaired a lost transaction, or if the database of a branch has moved or is gone.',
    'It does not change any participant. If a branch is still prepared somewhere, you must commit or roll it back yourself.',
  ].join('\n'),
  positionals: ['ID', 'ID...?'],
  options: LOG_OPTIONS,
  examples: [
    {
      line: 'holdfast two-phase forget 3f0c5d1e9a7b42c68d10aa55',
      does: 'take the id from "holdfast two-phase list"',
    },
  ],
  run: (invocation) =>
    withLog(invocation, [], async ({ store, name: log, id: logId = '' }) => {
      const ids = invocation.positionals
      const open = new Set((await listDecisions(store, logId, { ids })).map(({ id }) => id))
      const unknown = ids.find((id) => !open.has(id))
      if (unknown !== undefined)
        throw new CliError(
          'NOT_FOUND',
          EXIT.problem,
          `"${unknown}" is not an open decision; nothing was changed`,
        )
      const entry = {
        actor: actorOf(invocation),
        action: 'two-phase.forget',
        item: log,
        filter: { log, ids },
      }
      const forgotten = await audited(store, entry, () => markFinished(store, logId, ids, 'forget'))
      return { exitCode: EXIT.ok, text: [`decisions closed: ${forgotten}`], data: { forgotten } }
    }),
}

export const twoPhaseCommands: readonly Command[] = [listCommand, showCommand, recoverCommand, forgetCommand]

async function reportDryRun(twoPhase: TwoPhase, logId: string | undefined, inDoubtTimeoutMs: number) {
  const { would, unreachable } = await previewRecovery(twoPhase, logId, inDoubtTimeoutMs)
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
  /** The id of the decision log. Undefined if the default log is selected and has never been used. */
  readonly id: string | undefined
}

function withLog<T>(
  invocation: Invocation,
  addresses: readonly string[],
  use: (log: OpenedLog) => Promise<T>,
): Promise<T> {
  const named = textValue(invocation, 'log-name')
  const name = named ?? 'default'
  return withParticipants(invocation, addresses, (stores) =>
    withStore(invocation, async ({ store, label }) => {
      const logs = await listLogs(store)
      const id = logs.find((log) => log.name === name)?.id
      // Fail if --log-name is unknown. An empty result would wrongly suggest that no transaction is open.
      if (id === undefined && named !== undefined) {
        const names = logs.map((log) => `"${log.name}"`).join(', ') || 'none'
        throw new CliError(
          'NOT_FOUND',
          EXIT.problem,
          `this store has no log "${name}"; existing logs: ${names}`,
        )
      }
      return use({ store, label, name, id, participants: addresses.length === 0 ? undefined : stores })
    }),
  )
}

async function read({ store, participants, id }: OpenedLog, filter: DecisionFilter) {
  const { branches, unreachable } = await findPreparedBranches({
    store,
    participants,
    statementTimeoutMs: 5_000,
  })
  return { ...(await readLog(store, id, branches, filter)), unreachable }
}

function printDecisions(decisions: readonly DecisionRecord[]): string[] {
  if (decisions.length === 0) return ['no unfinished decisions']
  const rows = decisions.map((d) => [
    d.id,
    d.decision,
    d.participants.join(', ') || '-',
    printState(d),
    printAge(d.ageMs),
    d.decidedBy,
  ])
  return alignColumns([['id', 'decision', 'participants', 'state', 'age', 'decided by'], ...rows])
}

function printState({ finishedAtMs, lostIn }: DecisionRecord): string {
  if (finishedAtMs !== undefined) return lostIn === undefined ? 'finished' : 'forgotten'
  return lostIn === undefined ? 'open' : `LOST in ${lostIn.join(', ')}`
}

function printPrepared(branches: readonly BranchWithDecision[]): string[] {
  if (branches.length === 0) return ['no prepared transactions']
  const rows = branches.map((s) => [s.id, s.participant, s.decision ?? 'in doubt', printAge(s.ageMs), s.gid])
  return alignColumns([['prepared', 'participant', 'decision', 'age', 'name in the database'], ...rows])
}

function printPending({ pending }: RecoveryReport): string[] {
  return pending.map(
    (p) =>
      `unfinished: ${p.id} at ${p.participant} (${p.decision ?? 'in doubt'}): ${describeParticipantError(p.error)}`,
  )
}

function printUnreachable(names: readonly string[]): string[] {
  return names.map((name) => `participant "${name}" cannot be reached`)
}

function describeParticipantError(error: unknown): string {
  if (isHoldfastError(error)) return `${error.code}: ${errorText(error)}`
  return error instanceof Error ? errorText(error) : 'the participant was not contacted'
}
