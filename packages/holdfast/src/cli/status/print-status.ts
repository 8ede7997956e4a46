import { isNoteworthy, type Lag } from '../../admin/api/model/lag.ts'
import type { Status } from '../../admin/api/queries/status.ts'
import { plural } from '../../core/text/plural.ts'
import { printAge } from '../../core/text/print-age.ts'
import type { LeaseInfo } from '../../primitives/lease/list.ts'
import { truncateToLine } from '../sagas/one-line.ts'
import { alignColumns } from '../text-table.ts'
import type { Rates } from './measure-rates.ts'

interface StatusExtras {
  readonly rates?: Rates | undefined
  /** The limits that are exceeded. */
  readonly problems?: readonly string[]
  /** Also explains the lags above this limit. */
  readonly maxLagMs?: number | undefined
  readonly withLeases?: boolean
  /** The store of `createShards`, which an advised command needs. */
  readonly shard?: string | undefined
}

/** Prints what needs an operator first, and the figures after it. */
export function printStatus(
  status: Status,
  { rates, problems = [], maxLagMs = Infinity, withLeases, shard }: StatusExtras = {},
): string[] {
  const { outboxes, queueGroups, retried, leases, twoPhase, prepared } = status
  const store = shard === undefined ? '' : ` --shard ${shard}`
  const lags = status.lags.filter((lag) => isNoteworthy(lag) || lag.lagMs > maxLagMs)
  const sections = [
    problems.map((text) => `PROBLEM: ${text}`),
    problems.length + status.gaveUp.length + lags.length === 0 ? ['OK: nothing gave up'] : [],
    printGaveUp(status.gaveUp, store),
    lags.flatMap((lag) => printLag(lag, store)),
    warningsOf(status).map((text) => `WARNING: ${text}`),
    section(
      'outbox: empty',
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
      ['queue topic', 'group', 'backlog', 'lag'],
      queueGroups.map((g) => [g.topic, g.group, `${g.backlog}`, age(g)]),
    ),
    section(
      '',
      ['retried by', 'messages', 'attempts at most'],
      retried.map((r) => [r.scope, `${r.messages}`, `${r.maxAttempts}`]),
    ),
    section(
      '',
      ['parked by', 'topic', 'messages', 'oldest'],
      status.parked.map((p) => [p.source, p.topic, `${p.messages.value}`, printAge(p.oldestAgeMs)]),
    ),
    section(
      '',
      ['two-phase log', 'open decisions', 'oldest'],
      twoPhase.map((t) => [t.log, `${t.open}`, t.open === 0 ? '-' : printAge(t.oldestAgeMs)]),
    ),
    prepared.count === 0
      ? []
      : [`prepared transactions: ${prepared.count}, the oldest for ${printAge(prepared.oldestAgeMs)}`],
    printSagas(status.sagas),
    withLeases
      ? section('leases: none', ['lease scope', 'holder', 'names', 'epoch', 'left'], leaseRows(leases))
      : [],
  ]
  return sections
    .filter((lines) => lines.length > 0)
    .flatMap((lines, i) => (i === 0 ? lines : ['', ...lines]))
}

const GROUPS_SHOWN = 10

function printGaveUp(groups: Status['gaveUp'], store: string): string[] {
  return [
    ...groups
      .slice(0, GROUPS_SHOWN)
      .flatMap(({ kind, isJob, name, cause, reason, count, oldestAgeMs }) => [
        `GAVE UP: ${plural(count.value, isJob ? 'job' : kind === 'sagas' ? 'saga' : 'dead letter')} of "${name}", the oldest ${printAge(oldestAgeMs)} old`,
        `  ${truncateToLine(reason, 300)}`,
        `  after a fix: holdfast retry${store} --cause ${cause}`,
      ]),
    ...(groups.length > GROUPS_SHOWN ? [`and ${groups.length - GROUPS_SHOWN} more groups; see --json`] : []),
  ]
}

function printLag({ subject, lagMs, why, sagaId }: Lag, store: string): string[] {
  return [
    `LAG: work of ${subject} has waited for ${printAge(lagMs)}`,
    `  ${truncateToLine(why, 300)}`,
    ...(sagaId === null ? [] : [`  details: holdfast sagas show${store} ${sagaId}`]),
  ]
}

function warningsOf({ unattended, sagas, blockers, paused }: Status): string[] {
  return [
    ...blockers.map(
      ({ id, application, state, waiters }) =>
        `session ${id} of ${application} (${state ?? 'state unknown'}) blocks ${plural(waiters, 'other session')}; see "holdfast sessions list"`,
    ),
    ...paused.map(({ id, pausedBy }) => `${id} is paused by ${pausedBy}; see "holdfast workers resume"`),
    ...unattended
      .filter(({ level }) => level === 'warning')
      .map(({ found, advice }) => `${found}; ${advice}`),
    ...(sagas === undefined ? [] : sagaWarnings(sagas)),
  ]
}

function printSagas(sagas: Status['sagas']): string[] {
  if (sagas === undefined) return []
  const { inFlight, isCapped, stuck, oldestAgeMs, stepMs } = sagas
  const oldest = inFlight + stuck === 0 ? '' : `, the oldest is ${printAge(oldestAgeMs)} old`
  return [
    `sagas: ${isCapped ? 'at least ' : ''}${inFlight} in flight, ${stuck} stuck${oldest}`,
    ...(stepMs ? [`  a step takes ${printAge(stepMs.p50)} (95th percentile: ${printAge(stepMs.p95)})`] : []),
  ]
}

/** Returns warnings about sagas that no runner handles. */
function sagaWarnings({ unheld, overdue, withoutWorker }: NonNullable<Status['sagas']>): string[] {
  return [
    ...(unheld > 0 ? [`sagas that no worker runs: ${unheld}`] : []),
    ...(overdue > 0
      ? [
          `sagas that are due but not running: ${overdue}; check that a worker knows these sagas and has free capacity`,
        ]
      : []),
    ...withoutWorker.map(
      (name) => `no worker runs the saga "${name}": start a worker that has it in its list`,
    ),
  ]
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
    const [first, last] = [epochs[0], epochs.at(-1)]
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
