/** The parts that `holdfast jobs` and `holdfast sagas` share. */

import type { ActionRequest } from '../../admin/api/model/actions.ts'
import type { SagaSelection } from '../../admin/api/model/work-items.ts'
import { type BoundedReader, exactReader } from '../../admin/api/paging/reader.ts'
import { readSagaDetails } from '../../admin/api/queries/work-details.ts'
import { countSagas, listSagas, listSagasById, searchAllSagas } from '../../admin/api/queries/work-list.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { printable } from '../../core/text/printable.ts'
import { actorOf } from '../actor.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type Report, textValue } from '../command.ts'
import { printCauses } from '../error-text.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { readLimit } from '../whole-number.ts'
import { describeChange, describeDetails, runAs, withAdmin } from '../with-admin.ts'
import {
  bulkOptions,
  changeSagas,
  checkSelectedIds,
  filterOptions,
  type Noun,
  readBulkFilter,
  readSagaFilter,
  type SagaCommand,
} from './filters.ts'
import { printSagaCounts, printSagaList } from './list.ts'
import { printSagaTimeline } from './timeline.ts'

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
        summary: `find TEXT in the id, key, error or input of all ${noun}s`,
      },
      limit: { type: 'string', value: 'N', summary: `show at most N ${noun}s; default 50` },
    },
    examples,
    run(invocation) {
      const filter = readSagaFilter(invocation, noun)
      const search = textValue(invocation, 'search')
      if (search === '') throw usageError('--search needs a text')
      const limit = readLimit(invocation, 50)
      return withStore(invocation, async ({ store }) => {
        const reader = await exactReader(store)
        const { sagas, groups, note } = await (search === undefined ? readList : readMatches)(
          reader,
          { ...filter, ...(search && { search }) },
          limit,
        )
        const head = [printSagaCounts(groups, noun), ...(note === null ? [] : [note])]
        return {
          exitCode: EXIT.ok,
          text: sagas.length === 0 ? head : [...head, '', ...printSagaList(sagas, reader.nowMs)],
          data: { [`${noun}s`]: sagas, groups, ...(note !== null && { note }) },
        }
      })
    },
  }
}

async function readList(reader: BoundedReader, filter: SagaSelection, limit: number) {
  return {
    sagas: await listSagas(reader, filter, limit),
    groups: await countSagas(reader, filter),
    note: null,
  }
}

async function readMatches(reader: BoundedReader, filter: SagaSelection, limit: number) {
  const { ids, note } = await searchAllSagas(reader, filter)
  const shown = ids.slice(0, limit).map((id) => ({ id }))
  return { sagas: await listSagasById(reader, shown), groups: await countSagas(reader, { ids }), note }
}

export function showSaga(invocation: Invocation): Promise<Report> {
  return withStore(invocation, async ({ store }) => {
    const sagaId = invocation.positionals[0] as string
    const saga = await readSagaDetails(await exactReader(store), sagaId)
    if (saga === null) throw new HoldfastError('SAGA_NOT_FOUND', { sagaId })
    const text = [...printSagaTimeline(saga), ...(saga.error ? ['', ...printCauses(saga.error)] : [])]
    return { exitCode: EXIT.ok, text, data: saga }
  })
}

export function purgeSagas(invocation: Invocation, noun: Noun): Promise<Report> {
  const filter = readBulkFilter(invocation, noun)
  return withAdmin(invocation, async (admin) => {
    const dryRun = hasFlag(invocation, 'dry-run')
    const { ids, unlisted = 0 } = await changeSagas(invocation, admin, { action: 'sagas.purge' }, filter)
    const count = ids.length + unlisted
    return {
      exitCode: EXIT.ok,
      text: [describeChange(invocation, 'removed', count, noun)],
      data: { count, dryRun },
    }
  })
}

export function actOnOneSaga(
  invocation: Invocation,
  request: SagaCommand,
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
    } = await admin.run({ ...request, filter } as ActionRequest, {
      actor: actorOf(invocation),
      dryRun: true,
    })
    if (refused !== undefined)
      throw new HoldfastError('SAGA_STATE', { reason: `${noun} "${id}" ${refused.reason}` })
    if (hasFlag(invocation, 'dry-run'))
      return {
        exitCode: EXIT.ok,
        text: [...warnings, 'nothing was changed'],
        data: { id, warnings, dryRun: true },
      }
    for (const warning of warnings) invocation.io.err(`${printable(warning)}\n`)
    const { ids, skipped } = await runAs(invocation, admin, { ...request, filter } as ActionRequest)
    if (ids.length === 0)
      throw new HoldfastError('SAGA_STATE', {
        reason: skipped[0]?.reason ?? `${noun} "${id}" has changed meanwhile`,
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
    request(invocation: Invocation): SagaCommand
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
        const report = await changeSagas(invocation, admin, request(invocation), filter)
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
