import { NOUNS } from '../../admin/model/kinds.ts'
import { isNoteworthy, type Lag } from '../../admin/model/lag.ts'
import { CONSUMER_STOPPED } from '../../admin/queries/lag.ts'
import type { Status } from '../../admin/queries/status.ts'
import { plural } from '../../core/text/plural.ts'
import { printAge } from '../../core/text/print-age.ts'
import type { LeaseInfo } from '../../primitives/lease/list.ts'
import { alignColumns } from '../text-table.ts'
import { truncateToLine } from '../work/one-line.ts'
import type { Rates } from './measure-rates.ts'
import { printKinds } from './print-kinds.ts'

interface StatusExtras {
  /** The width of the terminal. A pipe has none, and gets 80 columns. */
  readonly columns?: number | undefined
  readonly rates?: Rates | undefined
  /** The limits that are exceeded. */
  readonly problems?: readonly string[]
  /** Also explains the lags above this limit. */
  readonly maxLagMs?: number | undefined
  readonly withLeases?: boolean
  /** The name of the `createShards` store, to include in suggested commands. */
  readonly shard?: string | undefined
}

/** Prints what needs an operator first, and the figures after it. */
export function printStatus(
  status: Status,
  { rates, problems = [], maxLagMs = Infinity, withLeases, shard, columns }: StatusExtras = {},
): string[] {
  const { kinds, outboxes, retried, leases, twoPhase, prepared } = status
  const store = shard === undefined ? '' : ` --shard ${shard}`
  const lags = status.lags
    .filter((lag) => isNoteworthy(lag) || lag.lagMs > maxLagMs)
    .filter((lag) => !repeatsWarning(lag, status))
  const warnings = warningsOf(status)
  const isHealthy = [problems, status.failures, lags, warnings].every(({ length }) => length === 0)
  const sections = [
    problems.map((text) => `PROBLEM: ${text}`),
    isHealthy ? ['OK: nothing needs attention'] : [],
    printFailures(status.failures, store),
    lags.flatMap((lag) => printLag(lag, kinds, store)),
    warnings.map((text) => `WARNING: ${text}`),
    printKinds(kinds, status.lags, columns),
    section(
      status.usesMessages ? 'outbox: empty' : '',
      ['outbox', 'backlog', 'lag', 'failing', 'later'],
      outboxes.map(({ name, ready, blocked, delayed, failing, oldestAgeMs }) => {
        const backlog = ready.value + blocked.value
        return [name, `${backlog}`, age({ backlog, oldestAgeMs }), `${failing}`, `${delayed.value}`]
      }),
    ),
    rates === undefined
      ? []
      : [
          `published ${rates.publishedPerSecond}/s, sent ${rates.relayedPerSecond}/s, over ${printAge(rates.overMs)}`,
        ],
    section(
      '',
      ['retried by', 'messages', 'max attempts'],
      retried.map((r) => [r.scope, `${r.messages}`, `${r.maxAttempts}`]),
    ),
    section(
      '',
      ['two-phase log', 'open decisions', 'oldest'],
      twoPhase.map((t) => [t.log, `${t.open}`, t.open === 0 ? '-' : printAge(t.oldestAgeMs)]),
    ),
    prepared.count === 0
      ? []
      : [`prepared transactions: ${prepared.count}, the oldest for ${printAge(prepared.oldestAgeMs)}`],
    printStepTimes(status),
    withLeases
      ? section('leases: none', ['lease scope', 'holder', 'names', 'epoch', 'left'], leaseRows(leases))
      : [],
  ]
  return sections
    .filter((lines) => lines.length > 0)
    .flatMap((lines, i) => (i === 0 ? lines : ['', ...lines]))
}

const GROUPS_SHOWN = 10

function printFailures(groups: Status['failures'], store: string): string[] {
  return [
    ...groups
      .slice(0, GROUPS_SHOWN)
      .flatMap(({ type, name, cause, reason, isStuck, count, oldestAgeMs }) => [
        `${isStuck ? 'STUCK' : 'FAILED'}: ${plural(count.value, type === null ? 'dead letter' : NOUNS[type])} of "${name}", ` +
          `the oldest ${printAge(oldestAgeMs)} old`,
        `  ${truncateToLine(reason, 300)}`,
        `  once fixed, run: holdfast retry${store} --cause ${cause}`,
      ]),
    ...(groups.length > GROUPS_SHOWN ? [`and ${groups.length - GROUPS_SHOWN} more groups; see --json`] : []),
  ]
}

function printLag(
  { name, subject, lagMs, why, workId }: Lag,
  kinds: Status['kinds'],
  store: string,
): string[] {
  const commands = (kindNamed(kinds, name)?.type ?? 'saga') === 'saga' ? 'sagas' : 'jobs'
  return [
    `LAG: ${subject} is behind by ${printAge(lagMs)}`,
    `  ${truncateToLine(why, 300)}`,
    ...(workId === null ? [] : [`  details: holdfast ${commands} show${store} ${workId}`]),
  ]
}

/**
 * True if this lag need not be printed, because the warning about a stopped broker consumer already shows the
 * lag, its cause and the fix.
 */
function repeatsWarning({ subject, why }: Lag, { unattended }: Status): boolean {
  return (
    why === CONSUMER_STOPPED &&
    unattended.some(
      (warning) => warning.kind === 'consumer' && warning.level === 'warning' && warning.subject === subject,
    )
  )
}

function warningsOf(status: Status): string[] {
  const { unattended, blockers, paused, pausedSchedules } = status
  return [
    ...blockers.map(
      ({ id, application, state, waiters }) =>
        `session ${id} of ${application} (${state ?? 'state unknown'}) ` +
        `blocks ${plural(waiters, 'other session')}; see "holdfast sessions list"`,
    ),
    ...paused.map(
      ({ id, type, name, pausedBy }) =>
        `${type === 'consumer' ? id : `the ${type} "${name}"`} is paused by ${pausedBy}; see "holdfast workers resume"`,
    ),
    ...pausedSchedules.map(
      ({ name, pausedBy }) =>
        `the schedule "${name}" is paused by ${pausedBy}; see "holdfast schedules resume"`,
    ),
    ...unattended
      .filter(({ level }) => level === 'warning')
      .map(({ found, advice }) => `${found}; ${advice}`),
    ...runnerWarnings(status),
  ]
}

function printStepTimes({ kinds, work }: Status): string[] {
  const stepMs = kinds.some(({ type }) => type === 'saga') && work?.stepMs
  return stepMs
    ? [`median saga step: ${printAge(stepMs.p50)} (95th percentile: ${printAge(stepMs.p95)})`]
    : []
}

/** Returns warnings about jobs and sagas that no runner handles. */
function runnerWarnings({ work, kinds }: Status): string[] {
  return (work?.withoutWorker ?? []).map((name) => {
    const { type = 'saga', processes = 0 } = kindNamed(kinds, name) ?? {}
    return processes === 0
      ? `no worker runs the ${type} "${name}": start a worker that includes it`
      : `the ${type} "${name}" has overdue work; check that its workers have free capacity`
  })
}

function kindNamed(kinds: Status['kinds'], name: string): Status['kinds'][number] | undefined {
  return kinds.find((kind) => kind.topic === null && kind.name === name)
}

function age({ backlog, oldestAgeMs }: { backlog: number; oldestAgeMs: number }): string {
  return backlog === 0 ? '-' : printAge(oldestAgeMs)
}

function section(none: string, head: readonly string[], rows: readonly (readonly string[])[]): string[] {
  if (rows.length === 0) return none === '' ? [] : [none]
  return alignColumns([head, ...rows])
}

/** Groups leases by holder and scope, because one relay holds up to 16 of them. Omits expired leases. */
function leaseRows(leases: readonly LeaseInfo[]): string[][] {
  const groups = new Map<string, LeaseInfo[]>()
  for (const lease of leases.filter((l) => l.running)) {
    const key = JSON.stringify([lease.scope, lease.owner])
    groups.set(key, [...(groups.get(key) ?? []), lease])
  }
  return [...groups.values()].map((group) => {
    const [{ scope, owner }] = group as [LeaseInfo]
    const epochs = group.map((l) => l.epoch).sort((a, b) => (a < b ? -1 : 1))
    const first = epochs[0]
    const last = epochs.at(-1)
    const names = group.length <= 3 ? group.map((l) => l.name).join(', ') : `${group.length} leases`
    return [
      scope,
      owner,
      names,
      first === last ? `${first}` : `${first} to ${last}`,
      printAge(Math.min(...group.map((l) => l.leftMs))),
    ]
  })
}
