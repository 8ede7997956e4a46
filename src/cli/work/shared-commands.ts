/** The parts that `holdfast jobs` and `holdfast sagas` share. */

import type { ActionRequest } from '../../admin/model/actions.ts'
import type { WorkSelection } from '../../admin/model/work-items.ts'
import { type BoundedReader, exactReader } from '../../admin/paging/reader.ts'
import { readWorkDetails } from '../../admin/queries/work-details.ts'
import { countWork, listWork, listWorkById, searchAllWork } from '../../admin/queries/work-list.ts'
import { withMatch } from '../../admin/search/exact-match.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { printable } from '../../core/text/printable.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type Report, textValue } from '../command.ts'
import { printCauses } from '../error-text.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { readLimit } from '../whole-number.ts'
import { describeChange, describeDetails, runAs, withAdmin, withRemedy } from '../with-admin.ts'
import {
  bulkOptions,
  changeWork,
  checkSelectedIds,
  checkType,
  filterOptions,
  findSelected,
  type Noun,
  readBulkFilter,
  readWorkFilter,
  type WorkCommand,
} from './filters.ts'
import { printWorkCounts, printWorkList } from './list.ts'
import { printWorkTimeline } from './timeline.ts'

export function listCommand(noun: Noun, examples: Command['examples']): Command {
  return {
    name: `${noun}s list`,
    summary: `list ${noun}s, stuck ones first, and count them by state`,
    options: {
      ...STORE_OPTIONS,
      ...filterOptions(noun),
      search: {
        type: 'string',
        value: 'TEXT',
        summary: `select the ${noun}s with this id or key; if there is none, find TEXT in ids, keys, errors and inputs`,
      },
      match: {
        type: 'string',
        value: 'HOW',
        summary: 'exact or partial, to choose how --search compares TEXT',
      },
      limit: { type: 'string', value: 'N', summary: `show at most N ${noun}s; default 50` },
    },
    examples,
    run(invocation) {
      const filter = readWorkFilter(invocation, noun)
      const search = textValue(invocation, 'search')
      if (search === '') throw usageError('--search needs a value')
      const match = textValue(invocation, 'match')
      if (match !== undefined && match !== 'exact' && match !== 'partial')
        throw usageError('--match must be exact or partial')
      if (match !== undefined && search === undefined) throw usageError('--match needs --search')
      const limit = readLimit(invocation, 50)
      return withStore(invocation, async ({ store }) => {
        const reader = await exactReader(store)
        const chosen = await withMatch(reader, 'work', {
          ...filter,
          ...(search && { search }),
          ...(match && { match }),
        } as WorkSelection)
        const { work, groups, note } = await (chosen.match === 'partial' ? readMatches : readList)(
          reader,
          chosen,
          limit,
        )
        const head = [printWorkCounts(groups, noun), ...(note === null ? [] : [note])]
        return {
          exitCode: EXIT.ok,
          text: work.length === 0 ? head : [...head, '', ...printWorkList(work, reader.nowMs)],
          data: { [`${noun}s`]: work, groups, ...(note !== null && { note }) },
        }
      })
    },
  }
}

async function readList(reader: BoundedReader, filter: WorkSelection, limit: number) {
  return {
    work: await listWork(reader, filter, limit),
    groups: await countWork(reader, filter),
    note:
      filter.search === undefined
        ? null
        : 'Only this id or key was selected. To find all that contain it, pass --match partial.',
  }
}

async function readMatches(reader: BoundedReader, filter: WorkSelection, limit: number) {
  const { ids, note } = await searchAllWork(reader, filter)
  const shown = ids.slice(0, limit).map((id) => ({ id }))
  return { work: await listWorkById(reader, shown), groups: await countWork(reader, { ids }), note }
}

export function showItem(invocation: Invocation, noun: Noun): Promise<Report> {
  return withStore(invocation, async ({ store }) => {
    const id = invocation.positionals[0] as string
    const item = await readWorkDetails(await exactReader(store), id)
    if (item === null) throw new HoldfastError('WORK_NOT_FOUND', { id })
    checkType(item, noun, 'show')
    const text = [...printWorkTimeline(item), ...(item.error ? ['', ...printCauses(item.error)] : [])]
    return { exitCode: EXIT.ok, text, data: item }
  })
}

export function purgeWork(invocation: Invocation, noun: Noun): Promise<Report> {
  const filter = readBulkFilter(invocation, noun)
  return withAdmin(invocation, async (admin, store) => {
    await findSelected(store, 'work.purge', filter, noun)
    const dryRun = hasFlag(invocation, 'dry-run')
    const report = await changeWork(invocation, admin, { action: 'work.purge' }, filter)
    const count = report.ids.length + (report.unlisted ?? 0)
    return {
      exitCode: EXIT.ok,
      text: [describeChange(invocation, 'removed', count, noun), ...describeDetails(report)],
      data: { count, dryRun },
    }
  })
}

export function actOnOneItem(
  invocation: Invocation,
  request: WorkCommand,
  done: string,
  noun: Noun = 'saga',
): Promise<Report> {
  const id = invocation.positionals[0] as string
  const filter = { ids: [id] }
  return withAdmin(invocation, async (admin, store) => {
    await checkSelectedIds(store, request.action, filter, noun)
    const {
      warnings = [],
      skipped: [refused],
    } = await runAs(invocation, admin, { ...request, filter } as ActionRequest, true)
    if (refused !== undefined)
      throw new HoldfastError('WORK_STATE', { reason: `${noun} "${id}" ${withRemedy(refused)}` })
    if (hasFlag(invocation, 'dry-run'))
      return {
        exitCode: EXIT.ok,
        text: [...warnings, 'nothing was changed'],
        data: { id, warnings, dryRun: true },
      }
    for (const warning of warnings) invocation.io.err(`${printable(warning)}\n`)
    const { ids, skipped } = await runAs(invocation, admin, { ...request, filter } as ActionRequest)
    if (ids.length === 0)
      throw new HoldfastError('WORK_STATE', {
        reason: skipped[0]?.reason ?? `${noun} "${id}" has changed in the meantime`,
      })
    return { exitCode: EXIT.ok, text: [`${id}: ${done}`], data: { id } }
  })
}

export function bulkCommand(
  noun: Noun,
  {
    request,
    done,
    options,
    ...about
  }: Pick<Command, 'name' | 'summary' | 'description' | 'examples'> & {
    readonly options?: Command['options']
    readonly done: string
    request(invocation: Invocation): WorkCommand
  },
): Command {
  return {
    ...about,
    positionals: ['ID...?'],
    options: { ...bulkOptions(noun), ...options },
    run(invocation) {
      const filter = readBulkFilter(invocation, noun)
      const dryRun = hasFlag(invocation, 'dry-run')
      return withAdmin(invocation, async (admin, store) => {
        await checkSelectedIds(store, request(invocation).action, filter, noun)
        const report = await changeWork(invocation, admin, request(invocation), filter)
        const { ids, skipped, warnings } = report
        const sample = dryRun && ids.length > 0 ? `: ${ids.slice(0, 20).join(', ')}` : ''
        const text = [describeChange(invocation, done, ids.length, noun) + sample, ...describeDetails(report)]
        return {
          exitCode: skipped.length > 0 ? EXIT.problem : EXIT.ok,
          text,
          data: { count: ids.length, ids, dryRun, warnings, ...(skipped.length > 0 && { skipped }) },
        }
      })
    },
  }
}
