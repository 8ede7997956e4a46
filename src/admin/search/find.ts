import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { ENDED_STATES, isInFlight, WORK_STATES } from '../../work/rows/states.ts'
import { matchesSearch } from '../model/text.ts'
import type { FoundItems, Page, WaitingMessage } from '../model.ts'
import { type BoundedReader, type Context, exactReader } from '../paging/reader.ts'
import { listDeadLetters } from '../queries/dead-letters.ts'
import { listLocks } from '../queries/locks.ts'
import { listMessages } from '../queries/messages.ts'
import { resolveWorkId } from '../queries/work-details.ts'
import { findWorkIds, listWorkById, searchNewest, TROUBLED } from '../queries/work-list.ts'
import { findRecordedSteps } from './recorded-steps.ts'

const PAGE = { limit: 20 }
/**
 * The row limit of a text search, except for stuck, failed and retrying work. It is low because `find` runs
 * many searches in one request.
 */
const SEARCHED_MAX = 1_000

/**
 * The states that are searched after `stuck`, `failed` and `retrying`: first unfinished work, then ended
 * work.
 */
const OTHERS = [WORK_STATES.filter(isInFlight), ENDED_STATES].map((states) =>
  states.filter((state) => !TROUBLED.includes(state)),
)

/** Implements the studio's search box. Skips unreadable tables and reports them in `notes`. */
export async function find(context: Context, search: string): Promise<FoundItems> {
  const notes = new Set<string>()
  const few = (reader: BoundedReader): BoundedReader => ({ ...reader, maxCount: SEARCHED_MAX })
  const unreadable = (subject: string) => (error: unknown) => {
    if (!isHoldfastError(error) || error.code === 'STORE_UNAVAILABLE') throw error
    notes.add(`Could not search the ${subject}: ${errorText(error)}`)
    return null
  }
  async function collect<Item extends { id: string }>(
    subject: string,
    work: (reader: BoundedReader) => Promise<Page<Item>[]>,
    ifPartial = `Only some of the ${subject} were searched. Open their list to search more of them.`,
  ): Promise<Item[]> {
    const pages = (await context.read(work).catch(unreadable(subject))) ?? []
    if (pages.some(({ note }) => note !== null)) notes.add(ifPartial)
    return firstOf(pages.flatMap(({ items }) => items))
  }

  async function findWork() {
    // Read the exact matches separately, so that they are still returned if the text search of the inputs
    // fails.
    const exact = await collect('jobs', async (reader) => [
      await findWorkIds(reader, { ids: [await resolveWorkId(reader, search)] }, PAGE),
      await findWorkIds(few(reader), { key: search }, PAGE),
    ])
    const near = await collect(
      'inputs and errors',
      async (reader) => {
        const pages = []
        for (const state of TROUBLED) pages.push(await searchNewest(reader, search, [state], PAGE))
        for (const states of OTHERS) pages.push(await searchNewest(few(reader), search, states, PAGE))
        return pages
      },
      'All exact ids and keys were searched, but only some of the inputs and errors. A search in the list of jobs or sagas covers all of them.',
    )
    const items = firstOf([...exact, ...near])
    return context.read((reader) => listWorkById(reader, items)).catch(unreadable('jobs'))
  }

  async function findMessages() {
    const deadLetters = await collect('dead letters', async (reader) => [
      await listDeadLetters(reader, { ids: [search] }, PAGE),
      await listDeadLetters(few(reader), { key: search }, PAGE),
      await listDeadLetters(few(reader), { search }, PAGE),
    ])
    const messages: WaitingMessage[] = []
    for (const state of ['blocked', 'parked', 'ready', 'queued', 'delayed'] as const) {
      const found = await collect(`${state} messages`, async (reader) => {
        const partial = await listMessages(few(reader), { state, search }, PAGE)
        if (partial.note === null && partial.next === null) return [partial]
        return [await listMessages(reader, { state, key: search }, PAGE), partial]
      })
      messages.push(...found)
    }
    messages.sort((a, b) => Number(b.key === search) - Number(a.key === search))
    return { deadLetters, messages }
  }

  const [listed, { deadLetters, messages }] = await Promise.all([findWork(), findMessages()])
  const recorded = await context
    .read((reader) => findRecordedSteps(reader, search))
    .catch(unreadable('steps'))
  if (recorded?.hasMore) notes.add('Only some of the steps of this saga are shown.')
  const held = await listLocks(context, search).catch(unreadable('locks'))
  if (held?.note) notes.add(held.note)
  const locks = matchingLocks(held?.locks ?? [], search)
  const { nowMs } = await exactReader(context.store)
  return {
    work: listed ?? [],
    steps: recorded?.steps ?? [],
    deadLetters,
    messages: messages.slice(0, PAGE.limit),
    locks,
    notes: [...notes].sort(),
    nowMs,
  }
}

function firstOf<Item extends { id: string }>(items: readonly Item[]): Item[] {
  return [...new Map(items.map((item) => [item.id, item])).values()].slice(0, PAGE.limit)
}

function matchingLocks(locks: FoundItems['locks'], search: string): FoundItems['locks'] {
  return locks
    .filter(({ name }) => matchesSearch(search, name))
    .sort((a, b) => Number(b.name === search) - Number(a.name === search))
    .slice(0, PAGE.limit)
}
