/** The commands that retry, pause and resume work, and that show what the workers do. */

import { NOUNS } from '../../admin/model/kinds.ts'
import type { ActionReport, ActionRequest, Admin, ConsumerFilter, WorkerView } from '../../admin/model.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { printAge } from '../../core/text/print-age.ts'
import { inboxSource, parseConsumerScope } from '../../messaging/consumer-id.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type Report, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { alignColumns } from '../text-table.ts'
import { readLimit } from '../whole-number.ts'
import {
  ACCEPT_RISK,
  changeCommand,
  DRY_RUN,
  describeChange,
  describeDetails,
  runAs,
  withAdmin,
} from '../with-admin.ts'

const retryCommand: Command = {
  name: 'retry',
  summary: 'retry dead letters, and stuck or failed work',
  description:
    '"holdfast status" lists the failures, grouped by cause. Work that was refused for a business reason is not retried.',
  options: {
    ...STORE_OPTIONS,
    cause: { type: 'string', value: 'ID', summary: 'filter by a cause id from "holdfast status"' },
    name: { type: 'string', value: 'NAME', summary: 'filter by topic, or by job, saga or schedule name' },
    all: {
      type: 'boolean',
      summary: 'select all dead letters and stuck or failed work; required if you pass no filter',
    },
    'accept-risk': ACCEPT_RISK,
    'dry-run': DRY_RUN,
  },
  examples: [
    { line: 'holdfast retry --cause 3fa2c19b70', does: 'retry one group, after you have fixed its cause' },
    { line: 'holdfast retry --name send-mail --dry-run', does: 'count the failed jobs of one kind' },
  ],
  run(invocation) {
    const cause = textValue(invocation, 'cause')
    const name = textValue(invocation, 'name')
    const all = hasFlag(invocation, 'all')
    if (all === ((cause ?? name) !== undefined)) throw usageError('pass either --cause or --name, or --all')
    const filterBy = (field: string) =>
      all ? { all } : { ...(cause !== undefined && { cause }), ...(name !== undefined && { [field]: name }) }
    return withAdmin(invocation, async (admin) => {
      // The name usually matches either a topic or a kind of work, so it is only an error if it matches
      // neither.
      const unknown: ActionReport = { ids: [], skipped: [] }
      const run = (request: ActionRequest) =>
        runAs(invocation, admin, request).catch((error) =>
          isHoldfastError(error, 'NAME_UNKNOWN') ? unknown : Promise.reject(error),
        )
      const letters = await run({ action: 'dead-letters.retry', filter: filterBy('topic') })
      const work = await run({ action: 'work.retry', filter: filterBy('name') })
      if (letters === unknown && work === unknown)
        throw new HoldfastError('NAME_UNKNOWN', { kind: 'topic or kind of work', name: String(name) })
      const counts = { 'dead letter': letters.ids.length, [await nounOf(admin, work.ids)]: work.ids.length }
      const lines = Object.entries(counts).flatMap(([noun, count]) =>
        count === 0 ? [] : describeChange(invocation, 'requested a retry of', count, noun),
      )
      const skipped = [...letters.skipped, ...work.skipped]
      return {
        exitCode: skipped.length > 0 ? EXIT.problem : EXIT.ok,
        text: [
          ...(lines.length === 0
            ? [
                `nothing was changed${skipped.length > 0 ? '' : ': nothing that matches is waiting for a retry'}`,
              ]
            : lines),
          ...[letters, work].flatMap(describeDetails),
        ],
        data: {
          deadLetters: letters.ids.length,
          work: work.ids.length,
          skipped,
          warnings: work.warnings,
          dryRun: hasFlag(invocation, 'dry-run'),
        },
      }
    })
  },
}

/** Returns the noun for the retried items, such as "job", based on the types of the first 200. */
async function nounOf(admin: Admin, ids: readonly string[]): Promise<string> {
  const page = ids.length === 0 ? null : await admin.work({ filter: { ids: ids.slice(0, 200) }, limit: 200 })
  const [only, ...others] = new Set(page?.items.map(({ type }) => NOUNS[type]))
  return only === undefined || others.length > 0 ? 'item' : only
}

function pausing(verb: 'pause' | 'resume', summary: string): Command {
  return {
    name: `workers ${verb}`,
    summary,
    positionals: ['NAME'],
    options: { ...STORE_OPTIONS, 'dry-run': DRY_RUN },
    examples: [
      {
        line: `holdfast workers ${verb} tickets`,
        does: `${verb} a consumer group, or the work with this name`,
      },
      {
        line: `holdfast workers ${verb} inbox/tickets/orders`,
        does: 'select by an id of "holdfast workers list"',
      },
    ],
    run(invocation) {
      const name = invocation.positionals[0] as string
      const isId = /^(?:inbox|work)\//.test(name)
      return changeCommand(
        invocation,
        async (admin) => ({
          action: `workers.${verb}`,
          filter: isId ? { ids: [await storedId(admin, name)] } : { name },
        }),
        `${verb}d`,
        'kind',
        namesOfKinds,
      )
    },
  }
}

/** Returns a consumer's id without its percent-encoding, unless it could then be mistaken for another one. */
function printedId({ id }: WorkerView, all: readonly WorkerView[]): string {
  const decode = (scope: string) => {
    const consumer = parseConsumerScope(scope)
    return consumer === undefined ? scope : `${inboxSource(consumer.group)}/${consumer.topic}`
  }
  const plain = decode(id)
  return all.some((other) => other.id !== id && [other.id, decode(other.id)].includes(plain)) ? id : plain
}

/** Reverses `printedId`, and returns any other text as it is. */
async function storedId(admin: Admin, printed: string): Promise<string> {
  const all = (await admin.workers()) ?? []
  return all.find((one) => printedId(one, all) === printed)?.id ?? printed
}

async function namesOfKinds(admin: Admin, ids: readonly string[]): Promise<string[]> {
  return ((await admin.workers()) ?? [])
    .filter(({ id }) => ids.includes(id))
    .map(({ type, name, topic }) => `the ${type} "${name}"${topic === null ? '' : ` of topic "${topic}"`}`)
}

const CONSUMER_OPTIONS: Command['options'] = {
  ...STORE_OPTIONS,
  topic: { type: 'string', value: 'TOPIC', summary: 'only in this topic; default: in all topics' },
  'dry-run': DRY_RUN,
}

function consumerOf(invocation: Invocation): ConsumerFilter {
  const topic = textValue(invocation, 'topic')
  return { name: invocation.positionals[0] as string, ...(topic !== undefined && { topic }) }
}

const consumerCommands: readonly Command[] = [
  {
    name: 'consumers rename',
    summary: 'rename a consumer without losing or repeating events',
    description:
      'Run this before you deploy the new name. Both names then refer to the same consumer. ' +
      'Seven days after the deploy, the old name stops being accepted.',
    positionals: ['NAME', 'NEW_NAME'],
    options: CONSUMER_OPTIONS,
    examples: [{ line: 'holdfast consumers rename points loyalty', does: 'prepare to deploy "loyalty"' }],
    run: (invocation) =>
      changeCommand(
        invocation,
        {
          action: 'consumers.rename',
          filter: consumerOf(invocation),
          to: invocation.positionals[1] as string,
        },
        'renamed',
        'consumer',
      ),
  },
  {
    name: 'consumers release',
    summary: "make a renamed consumer's old name available again",
    description:
      'Run this once no code uses the old name. Any code that uses it afterwards counts as a new consumer.',
    positionals: ['NAME'],
    options: CONSUMER_OPTIONS,
    examples: [{ line: 'holdfast consumers release points', does: 'let another consumer be named "points"' }],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: 'consumers.release', filter: consumerOf(invocation) },
        'released',
        'former name',
      ),
  },
  {
    name: 'consumers take-over',
    summary: "take over another store's position on the broker",
    description:
      'Run it on a store that replaces another, after its consumer has reported GROUP_TAKEN. ' +
      "The other store's consumer then stops receiving events. Its retrying events and dead letters stay there, and must be finished there.",
    positionals: ['NAME'],
    options: CONSUMER_OPTIONS,
    examples: [{ line: 'holdfast consumers take-over notify', does: 'let a new database read as "notify"' }],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: 'consumers.take-over', filter: consumerOf(invocation) },
        'took over',
        'consumer',
      ),
  },
  {
    name: 'consumers remove',
    summary: 'stop keeping events for a retired consumer',
    description:
      'Run this once no process runs the consumer. If you bring the consumer back, it does not handle any event twice.',
    positionals: ['NAME'],
    options: {
      ...CONSUMER_OPTIONS,
      'accept-risk': { type: 'boolean', summary: 'also delete waiting events and dead letters' },
      force: {
        type: 'boolean',
        summary: "also delete a group that another store reads from this store's queue",
      },
    },
    examples: [
      { line: 'holdfast consumers remove crm', does: 'remove a consumer for which nothing waits' },
      { line: 'holdfast consumers remove crm --force', does: 'delete the events of a retired service' },
    ],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: 'consumers.remove', filter: consumerOf(invocation), force: hasFlag(invocation, 'force') },
        'removed',
        'consumer',
      ),
  },
]

function scheduling(verb: 'run' | 'pause' | 'resume' | 'retire', summary: string, done: string): Command {
  return {
    name: `schedules ${verb}`,
    summary,
    positionals: ['NAME'],
    options: { ...STORE_OPTIONS, 'dry-run': DRY_RUN },
    examples: [
      { line: `holdfast schedules ${verb} report`, does: 'take the name from "holdfast schedules"' },
    ],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: `schedules.${verb}`, filter: { name: invocation.positionals[0] as string } },
        done,
        'schedule',
      ),
  }
}

/** Defines a command that prints the result of one read as a table. */
function listing<Row>(
  about: Pick<Command, 'name' | 'summary'> & Partial<Pick<Command, 'options'>>,
  read: (admin: Admin, invocation: Invocation) => Promise<readonly Row[] | null | undefined>,
  columns: Readonly<Record<string, (row: Row, all: readonly Row[]) => string | number>>,
): Command {
  return {
    ...about,
    options: { ...STORE_OPTIONS, ...about.options },
    examples: [{ line: `holdfast ${about.name} --store sqlite:shop.db`, does: about.summary }],
    run: (invocation) =>
      withAdmin(invocation, async (admin): Promise<Report> => {
        const items = (await read(admin, invocation)) ?? []
        const rows = items.map((item) => Object.values(columns).map((cell) => String(cell(item, items))))
        return {
          exitCode: EXIT.ok,
          text: rows.length === 0 ? ['none'] : alignColumns([Object.keys(columns), ...rows]),
          data: { items },
        }
      }),
  }
}

const timeOf = (atMs: number | null | undefined): string =>
  atMs == null ? '-' : `${new Date(atMs).toISOString().slice(0, 16)}Z`
const LIMIT = { limit: { type: 'string', value: 'N', summary: 'show the latest N; default 30' } } as const
const HISTORY = {
  ...LIMIT,
  name: { type: 'string', value: 'NAME', summary: 'filter by job, saga, schedule or consumer name' },
} as const
const SCHEDULE_PAGE = {
  name: { type: 'string', value: 'NAME', summary: 'only schedules that start work with this name' },
  after: { type: 'string', value: 'SCHEDULE', summary: 'continue after this schedule' },
  limit: { type: 'string', value: 'N', summary: 'show at most N; default 100' },
} as const

async function idOfKind(admin: Admin, name: string | undefined): Promise<string | undefined> {
  if (name === undefined) return undefined
  const id = await storedId(admin, name)
  const [kind, ...others] = ((await admin.workers()) ?? []).filter(
    (one) => one.name === name || one.id === id,
  )
  if (kind === undefined) throw new HoldfastError('NAME_UNKNOWN', { kind: 'kind of work', name })
  if (others.length > 0)
    throw usageError(
      `"${name}" has several meanings; pass one of ${[kind, ...others].map(({ id }) => id).join(', ')}`,
    )
  return kind.id
}

export const workCommands: readonly Command[] = [
  retryCommand,
  listing(
    { name: 'workers list', summary: 'list the consumers and each kind of work' },
    (admin) => admin.workers(),
    {
      id(worker, all) {
        if (worker.type !== 'consumer') return worker.name
        return printedId(worker, all) + (worker.formerNames.length === 0 ? '' : ` (now ${worker.name})`)
      },
      type: ({ type }) => type,
      processes: ({ processes }) => processes,
      state: ({ pausedBy, processes }) =>
        pausedBy === null ? (processes > 0 ? 'running' : 'not running') : `paused by ${pausedBy}`,
    },
  ),
  pausing('pause', 'pause a consumer or a kind of work in all processes, letting running work finish'),
  pausing('resume', 'resume a paused consumer or kind of work'),
  ...consumerCommands,
  listing(
    { name: 'schedules', summary: 'list the schedules with their last and next run', options: SCHEDULE_PAGE },
    (admin, invocation) =>
      admin.schedules({
        kind: textValue(invocation, 'name'),
        after: textValue(invocation, 'after'),
        limit: readLimit(invocation, 100),
      }),
    {
      name: ({ name }) => name,
      last: ({ last }) => `${timeOf(last?.atMs)} ${last?.state ?? ''}`,
      next: ({ nextAtMs, isPaused }) => (isPaused ? 'paused' : timeOf(nextAtMs)),
      cron: ({ cron, timezone }) => `${cron} ${timezone}`,
    },
  ),
  scheduling('run', 'run a schedule now, or as soon as its current run finishes', 'requested a run of'),
  scheduling('pause', 'stop a schedule from starting new runs', 'paused'),
  scheduling('resume', 'resume a paused schedule with its latest missed tick', 'resumed'),
  scheduling('retire', 'delete a schedule that no process declares', 'retired'),
  listing(
    { name: 'sessions list', summary: 'list the sessions whose locks are blocking others' },
    (admin) => admin.blockers(),
    {
      id: ({ id }) => id,
      waiters: ({ waiters }) => waiters,
      age: ({ transactionAgeMs }) => (transactionAgeMs === null ? '-' : printAge(transactionAgeMs)),
      session: ({ application, state, statement }) =>
        [application, state, statement].filter(Boolean).join(', '),
    },
  ),
  {
    name: 'sessions end',
    summary: 'terminate a blocking session, and roll back its transaction',
    positionals: ['ID', 'ID...?'],
    options: { ...STORE_OPTIONS, 'dry-run': DRY_RUN },
    examples: [{ line: 'holdfast sessions end 4711', does: 'take the id from "holdfast status"' }],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: 'sessions.end', filter: { ids: invocation.positionals } },
        'ended',
        'session',
      ),
  },
  listing(
    { name: 'history', summary: 'show throughput, failures and lag for each minute', options: HISTORY },
    async (admin, invocation) => {
      const id = await idOfKind(admin, textValue(invocation, 'name'))
      return (await admin.history({ id }))?.minutes.slice(-readLimit(invocation, 30))
    },
    {
      minute: ({ atMs }) => timeOf(atMs),
      handled: ({ handled }) => handled,
      failed: ({ failed }) => failed,
      lag: ({ lagMs }) => (lagMs === null ? '-' : printAge(lagMs)),
    },
  ),
  listing(
    { name: 'audit', summary: 'list operator actions, newest first', options: LIMIT },
    async (admin, invocation) => (await admin.audit({ limit: readLimit(invocation, 30) }))?.items,
    {
      when: ({ atMs }) => timeOf(atMs),
      action: (entry) => entry.action,
      details: (entry) => `${entry.totals.done} done by ${entry.actor}: ${entry.filter}`,
    },
  ),
]
