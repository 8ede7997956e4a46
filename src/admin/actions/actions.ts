/**
 * Runs bulk actions, such as "retry all stuck jobs", in two stages. `planAction` counts the matching items
 * and stores a plan. After the operator has confirmed the count, `actOnBatch` changes one batch per call.
 *
 * An action must change only the items that were counted. Evaluating the filter again would break that rule,
 * because another job may have become stuck in the meantime. The plan therefore stores the list of items.
 * There is one exception. If an action on dead letters, or a purge of work items, matches more than 10,000
 * rows, the plan stores the time of the count instead, and each batch selects items that had failed or ended
 * by then.
 *
 * The plan also stores a cursor. A request claims a batch by advancing the cursor, in the same transaction
 * that records the batch in the audit log. A repeated or concurrent request therefore gets the next batch,
 * and an interrupted batch never runs again.
 */

import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { refuseNesting } from '../../store/orm/application-tx.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { ActionBatch, ActionPlan, ActionReport, ActionRequest, ItemResult } from '../model.ts'
import { COUNT_MAX, type Context, capped, exactReader, storeIn } from '../paging/reader.ts'
import { readFailures } from '../queries/failures.ts'
import { selectHolders } from '../queries/locks.ts'
import { withMatch } from '../search/exact-match.ts'
import { type NewEntry, openEntry, PLAN_MS, recordResults, recordStart, resultOfError } from './audit.ts'
import type { Item, Targets } from './items.ts'
import { requireKnownNames } from './known-names.ts'
import { targetsOf } from './targets.ts'

interface ActionSelection {
  readonly request: ActionRequest
  readonly asOfMs: number
  /** The selected items, or null if there are too many to store. Each batch then queries its own items. */
  readonly items: readonly Item[] | null
}

/** The progress of a bulk action: how many items its batches have claimed, and the last claimed item. */
interface Progress {
  readonly taken: number
  readonly last?: Item | undefined
}

const START: Progress = { taken: 0 }

export async function planAction(context: Context, given: ActionRequest, actor: string): Promise<ActionPlan> {
  const request = await withDecidedMatch(context, given)
  const targets = targetsOf(context, request, actor)
  const { selection, count, sample, note, refused, warned, workNames } = await select(
    targets,
    context.store,
    request,
    COUNT_MAX,
  )
  const labels = await targets.labels?.(sample)
  const { true: risky = [], false: others = [] } = Object.groupBy(
    refused,
    ({ isRisk }) => `${isRisk === true}`,
  )
  return {
    id: await openEntry(
      context.store,
      await entryOf(context, request, actor, workNames),
      JSON.stringify(selection),
    ),
    action: request.action,
    count,
    sample: sample.map((id) => labels?.get(id) ?? id),
    note,
    ...warned,
    ...(refused.length > 0 && {
      refused: {
        count: refused.length,
        risky: risky.length,
        sample: await labelled(targets, [...risky.slice(0, 10), ...others.slice(0, 10)]),
      },
    }),
  }
}

export async function actOnBatch(
  context: Context,
  plan: Pick<ActionPlan, 'id' | 'action'>,
  actor: string,
): Promise<ActionBatch> {
  const { store } = context
  refuseNesting('admin.act', store)
  for (;;) {
    const row = await readPlan(store, plan, actor)
    if (row.selection === null) return { results: [], totals: JSON.parse(row.totals), isDone: true }
    const selection = JSON.parse(row.selection) as ActionSelection
    const targets = targetsOf(context, selection.request, actor)
    const batch = await nextBatch(
      targets,
      selection,
      row.progress === null ? START : JSON.parse(row.progress),
    )
    if (!(await claimBatch(store, plan.id, row.progress, batch))) continue
    const { results } = await change(targets, batch.items)
    return {
      results,
      totals: await recordResults(store, plan.id, results, batch.isDone),
      isDone: batch.isDone,
    }
  }
}

interface RunOptions {
  readonly actor: string
  readonly dryRun: boolean
  /**
   * The maximum number of items to select, which bounds memory use. Actions on dead letters and purges can
   * process more, so for them it only limits the ids in the report. Default 1,000,000.
   */
  readonly maxItems?: number
}

const SKIPPED_MAX = 100

/**
 * Runs a whole bulk action without a confirmation. A dry run returns the selected ids and writes nothing. If an
 * item fails, its error is thrown after the batch has been recorded in the audit log.
 * @throws CONFIG_INVALID if more than `maxItems` items match; nothing is changed
 */
export async function runAction(
  context: Context,
  given: ActionRequest,
  { actor, dryRun, maxItems = 1_000_000 }: RunOptions,
): Promise<ActionReport> {
  const { store } = context
  if (!dryRun) refuseNesting('admin.run', store)
  const request = await withDecidedMatch(context, given)
  const targets = targetsOf(context, request, actor)
  const { selection, isCut, refused, warned, workNames } = await select(
    targets,
    store,
    request,
    targets.canContinue ? COUNT_MAX : maxItems,
  )
  checkArguments(
    request.action,
    !isCut ||
      `more than ${maxItems.toLocaleString('en')} items match, so nothing was changed; ` +
        'select fewer, for example by their age',
  )
  const id = dryRun ? undefined : await openEntry(store, await entryOf(context, request, actor, workNames))
  const [ids, skipped]: [string[], ItemResult[]] = [
    [],
    await labelled(targets, refused.slice(0, SKIPPED_MAX)),
  ]
  let unlisted = 0
  function report(changed: readonly string[]): void {
    const listed = changed.slice(0, maxItems - ids.length)
    ids.push(...listed)
    unlisted += changed.length - listed.length
  }
  for (let progress = START; ;) {
    const batch = await nextBatch(targets, selection, progress)
    if (id === undefined) report(idsOf(batch.items))
    else {
      await recordStart(store, id, idsOf(batch.items))
      const { results, errors } = await change(targets, batch.items)
      await recordResults(store, id, results, batch.isDone).catch((error) => errors.push(error))
      if (errors.length > 0) throw errors[0]
      report(results.flatMap((result) => (result.outcome === 'done' ? result.id : [])))
      skipped.push(
        ...results.filter(({ outcome }) => outcome !== 'done').slice(0, SKIPPED_MAX - skipped.length),
      )
    }
    if (batch.isDone) return { ids, ...(unlisted > 0 && { unlisted }), skipped, ...warned }
    progress = batch.progress
  }
}

/**
 * An action only selects everything that contains its text if it asks for that. Otherwise a repeated purge of `order-46`,
 * or a later batch of the first one, would go on to `order-460`.
 */
async function withDecidedMatch(context: Context, request: ActionRequest): Promise<ActionRequest> {
  const { action, filter } = request
  if (!('search' in filter) || !filter.search?.trim() || filter.match !== undefined) return request
  const exact = { ...filter, match: 'exact' } as const
  const family = action.split('.')[0]
  const list = family === 'messages' || family === 'dead-letters' ? family : 'work'
  const isMissing =
    family === 'locks'
      ? (await selectHolders(context, { search: filter.search, match: 'exact' })).locks.length === 0
      : (await context.read((reader) => withMatch(reader, list, filter)))?.match === 'partial'
  if (!isMissing) return { ...request, filter: exact } as ActionRequest
  throw new HoldfastError('CONFIG_INVALID', {
    subject: action,
    problems: [
      "no id or key equals search; pass match: 'partial' to select everything that contains it, or 'exact' to select nothing then",
    ],
  })
}

async function labelled(targets: Targets, results: ItemResult[]): Promise<ItemResult[]> {
  const labels = results.length === 0 ? null : await targets.labels?.(results.map(({ id }) => id))
  return labels ? results.map((one) => ({ ...one, label: labels.get(one.id) ?? one.id })) : results
}

async function select(targets: Targets, store: Store, request: ActionRequest, max: number) {
  const { nowMs: asOfMs } = await exactReader(store)
  const {
    items,
    note,
    refused = [],
    warnings = [],
    workNames = [],
    needsForce,
  } = await targets.select({ limit: max + 1 }, asOfMs)
  if (items.length + refused.length === 0) await requireKnownNames(store, request)
  const isOpen = items.length > max && targets.canContinue === true
  const isCut = items.length + refused.length > max && targets.canContinue !== true
  return {
    selection: { request, asOfMs, items: isOpen ? null : items.slice(0, max) } satisfies ActionSelection,
    isCut,
    refused,
    workNames,
    warned: { ...(warnings.length > 0 && { warnings }), ...(needsForce && { needsForce }) },
    count: capped(isCut ? Math.min(max, items.length) : items.length, max),
    sample: idsOf(items.slice(0, 10)),
    note: isCut ? `More items match. This action covers the oldest ${max.toLocaleString('en')}.` : note,
  }
}

interface NextBatch {
  readonly items: readonly Item[]
  readonly progress: Progress
  readonly isDone: boolean
}

async function nextBatch(
  targets: Targets,
  selection: ActionSelection,
  { taken, last }: Progress,
): Promise<NextBatch> {
  const size = targets.sizes.batch
  const found =
    selection.items?.slice(taken, taken + size + 1) ??
    (
      await targets.select(
        { after: last && [Number.parseInt(last[1], 10), last[0]], limit: size + 1 },
        selection.asOfMs,
      )
    ).items
  const items = found.slice(0, size)
  return {
    items,
    progress: { taken: taken + items.length, last: items.at(-1) ?? last },
    isDone: found.length <= size,
  }
}

async function change(
  targets: Targets,
  items: readonly Item[],
): Promise<{ results: ItemResult[]; errors: unknown[] }> {
  const results: ItemResult[] = []
  const errors: unknown[] = []
  // Read the labels first, because the action may delete their rows.
  const labels = await targets.labels?.(idsOf(items)).catch(() => null)
  for (let i = 0; i < items.length; i += targets.sizes.change) {
    const some = items.slice(i, i + targets.sizes.change)
    try {
      results.push(...(await targets.change(some)))
    } catch (error) {
      errors.push(error)
      results.push(...some.map(([id]) => resultOfError(id, error)))
      // Stop early, because each remaining item could wait for a full timeout before it fails too.
      if (errors.length >= 3 || isHoldfastError(error, 'STORE_UNAVAILABLE')) break
    }
  }
  for (const [id] of items.slice(results.length))
    results.push({ id, outcome: 'failed', reason: 'not attempted because earlier items failed' })
  return {
    results: labels ? results.map((one) => ({ ...one, label: labels.get(one.id) ?? one.id })) : results,
    errors,
  }
}

async function readPlan(store: Store, { id, action }: Pick<ActionPlan, 'id' | 'action'>, actor: string) {
  const [row] = await store.read<{ selection: string | null; progress: string | null; totals: string }>(sql`
    select selection, progress, totals
    from ${store.table('audit')}
    where id = ${id}
      and action_name = ${action}
      and actor = ${actor}
      and at_ms > ${store.dialect.nowMs} - ${PLAN_MS}`)
  if (row !== undefined) return row
  throw new HoldfastError('CONFIG_INVALID', {
    subject: action,
    problems: ['the plan has expired, or belongs to another action or operator; start the action again'],
  })
}

/** Claims the next batch by saving the new progress. Returns false if another request claimed it first. */
function claimBatch(
  store: Store,
  id: string,
  before: string | null,
  { items, progress }: NextBatch,
): Promise<boolean> {
  return store.transaction(
    async (tx) => {
      const changed = await tx.execute(sql`
        update ${store.table('audit')}
        set progress = ${JSON.stringify(progress)}
        where id = ${id}
          and state <> 'done'
          and coalesce(progress, '') = ${before ?? ''}`)
      if (changed === 1) await recordStart(storeIn(tx), id, idsOf(items))
      return changed === 1
    },
    { isolation: 'read-committed' },
  )
}

async function entryOf(
  context: Context,
  request: ActionRequest,
  actor: string,
  workNames: readonly string[],
): Promise<NewEntry> {
  const value = 'payload' in request ? request.payload : 'result' in request ? request.result : undefined
  return {
    actor,
    action: request.action,
    filter: {
      ...request.filter,
      ...('cause' in request.filter && { error: await describeCause(context, request.filter.cause) }),
      ...('force' in request && request.force && { force: true }),
      ...('acceptRisk' in request && request.acceptRisk && { acceptRisk: true }),
      ...('to' in request && { to: request.to }),
      ...('name' in request && { signal: request.name }),
      ...('from' in request && { from: request.from }),
      ...('step' in request && { step: request.step }),
      ...('acceptRepeats' in request && { acceptRepeats: request.acceptRepeats }),
      ...(value !== undefined && { workNames }),
    },
    value,
  }
}

/**
 * The action may remove the last item with this cause, so the audit log needs the text. An erasure does not reach it
 * there, so words that could identify a person, such as addresses and long numbers, are left out.
 */
async function describeCause({ read }: Context, cause: string | undefined): Promise<string | undefined> {
  const group = (await readFailures(read).catch(() => null))?.groups.find((one) => one.cause === cause)
  return group?.reason
    .slice(0, 300)
    .toWellFormed()
    .replaceAll(/\S*(?:@|\d{4})\S*/g, '…')
}

function idsOf(items: readonly Item[]): string[] {
  return items.map(([id]) => id)
}
