/**
 * The actions that unblock work. They apply to failing messages, blocking database sessions, fences and the
 * decisions of two-phase commits.
 */

import { parseError } from '../../core/error-record.ts'
import { ascendingUuid } from '../../core/text/uuid.ts'
import { outboxOf } from '../../messaging/dead-letters/source.ts'
import { wakeRelays } from '../../messaging/local-relays.ts'
import { deleteFence, findFence } from '../../primitives/fence/stored-fences.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { findLogId, markFinished } from '../../two-phase/decision-log.ts'
import { type MessageAddress, parseAddress } from '../input.ts'
import type { FailingMessageFilter, WaitingMessage } from '../model.ts'
import { COUNT_MAX, type Context, storeIn } from '../paging/reader.ts'
import { readBlockers, TRANSACTION_OF_SESSION, WAITS_FOR_STANDBY } from '../queries/database.ts'
import { listMessages, showMessage } from '../queries/messages.ts'
import { readTransactions } from '../queries/two-phase.ts'
import { type Item, resultsOf, skippedForRisks, type Targets } from './items.ts'
import { findStranded, IS_OF_SAGA, risksOf, type TakenMessage, tellStranded } from './stranded-sagas.ts'

/** Builds the targets of an action that changes one item at a time. `change` returns false to skip the item. */
export function oneByOne(
  select: () => Promise<readonly Item[]>,
  change: (...item: Item) => Promise<boolean>,
): Targets {
  return {
    sizes: { change: 1, batch: 50 },
    select: async () => ({ items: [...(await select())], note: null }),
    async change(items) {
      const changed: string[] = []
      for (const item of items) if (await change(...item)) changed.push(item[0])
      return resultsOf(items, changed)
    },
  }
}

export function failingMessages(
  { store, read }: Context,
  request: 'retry' | 'give-up',
  { ids, ...filter }: FailingMessageFilter,
  acceptRisk = false,
): Targets {
  const show = (id: string) => {
    const address = parseAddress(id)
    return address && read((reader) => showMessage(reader, address))
  }
  const { search, match: _, ...fields } = filter
  async function find(): Promise<{ found: WaitingMessage[]; note: string | null }> {
    const found: WaitingMessage[] = []
    if (ids !== undefined && search === undefined) {
      for (const id of ids) {
        const message = await show(id)
        if (message) found.push(message)
      }
      return { found, note: null }
    }
    let note: string | null = null
    for (const state of filter.state ? [filter.state] : (['parked', 'blocked'] as const)) {
      const page = await read((reader) => listMessages(reader, { ...filter, state }, { limit: COUNT_MAX }))
      found.push(...(page?.items ?? []).filter(({ id }) => ids?.includes(id) ?? true))
      note ??= page?.note ?? null
    }
    return { found, note }
  }
  const applies = (message: WaitingMessage) =>
    message.reason !== null &&
    message.request !== 'give-up' &&
    Object.entries(fields).every(([name, value]) => message[name as keyof typeof fields] === value)
  const strandedBy = async (from: Store, some: readonly string[]) =>
    findStranded(from, request === 'give-up' ? await readSagaHeaders(from, some) : [])
  async function change(id: string): Promise<boolean> {
    const address = parseAddress(id) as MessageAddress
    const isChanged = await store.transaction(
      async (tx) => {
        const stranded = [...(await strandedBy(storeIn(tx), [id])).values()]
        if (stranded.length > 0 && !acceptRisk) return false
        if (!(await (address[0] === 'parked' ? askConsumer : changeBlocked)(tx, address, request)))
          return false
        await tellStranded(tx, stranded, 'given up')
        return true
      },
      { isolation: 'read-committed' },
    )
    if (address[0] !== 'parked') wakeRelays(store, outboxOf(address[1]) ?? '')
    return isChanged
  }
  return {
    ...oneByOne(async () => [], change),
    async select() {
      const { found, note } = await find()
      const chosen = found.filter(applies).map(({ id }) => id)
      const stranded = await strandedBy(store, chosen)
      return {
        items: chosen.filter((id) => acceptRisk || !stranded.has(id)).map((id) => [id, '']),
        note,
        ...(acceptRisk
          ? { warnings: risksOf([...stranded.values()]) }
          : { refused: [...stranded].map(([id, saga]) => skippedForRisks(id, risksOf([saga]))) }),
      }
    },
    async labels(some) {
      const labels = new Map<string, string>()
      for (const id of some) {
        const message = await show(id)
        if (message) labels.set(id, `${message.topic}: ${(message.key || message.messageId).slice(0, 200)}`)
      }
      return labels
    },
  }
}

/** Reads the headers of those of the failing messages that belong to a saga. */
async function readSagaHeaders(store: Store, ids: readonly string[]): Promise<TakenMessage[]> {
  const messages: TakenMessage[] = []
  const addresses = ids.map((id) => ({ id, address: parseAddress(id) as MessageAddress }))
  for (const [state, some] of Map.groupBy(addresses, ({ address }) => address[0])) {
    const rows = await store.read<{ message_id: string; headers: string }>(sql`
      select message_id, headers
      from ${store.table(state === 'parked' ? 'inbox_parked' : 'outbox_parked')}
      where ${store.dialect.isOneOf(
        sql`message_id`,
        'text',
        some.map(({ address }) => address[5]),
      )}
        and ${IS_OF_SAGA}`)
    const headers = new Map(rows.map((row) => [row.message_id, row.headers]))
    for (const { id, address } of some)
      messages.push({ id, source: address[1], headers: headers.get(address[5]) ?? null })
  }
  return messages
}

/**
 * Stores the operator's request for the consumer to carry out, because only the holder of a partition may
 * move its parked messages.
 */
async function askConsumer(
  tx: Transaction,
  [, scope, topic, , , id]: MessageAddress,
  request: string,
): Promise<boolean> {
  const changed = await tx.execute(sql`
    update ${tx.store.table('inbox_parked')}
    set request = ${request}
    where message_id = ${id}
      and scope = ${scope}
      and topic = ${topic}
      and coalesce(request, '') <> 'give-up'`)
  return changed === 1
}

/** Locks the key queue before its message, as the relay does (relay/parking.ts). */
async function changeBlocked(
  tx: Transaction,
  [, source, , , place, id]: MessageAddress,
  request: string,
): Promise<boolean> {
  const { store } = tx
  const name = outboxOf(source) ?? ''
  const row = sql`
    from ${store.table('outbox_parked')}
    where name = ${name}
      and sequence = ${BigInt(place)}
      and message_id = ${id}`
  const isDue = await tx.execute(sql`
    update ${store.table('outbox_key_queue')}
    set due_at_ms = 1
    where name = ${name}
      and key_queue = (select key_queue ${row})`)
  if (isDue === 0 || request === 'retry') return isDue === 1
  const [found] = await tx.query<{ error: string | null }>(
    sql`select error ${row}${store.dialect.forUpdate()}`,
  )
  if (found === undefined) return false
  const { headline, group = '' } = parseError(found.error ?? '')
  const copied = sql`
    partition_no, attempts, published_at_ms, message_id, topic, message_key, payload, headers, error`
  await tx.execute(sql`
    insert into ${store.table('dead_letter')} (id, source, reason, cause, ${copied})
    select ${ascendingUuid(store.clock.now())}, ${source}, ${headline}, ${group}, ${copied} ${row}`)
  await tx.execute(sql`delete ${row}`)
  return true
}

/**
 * Ends a database session only if it blocks others, and is still in the transaction that the operator saw in
 * the preview. Spares a session that has since begun to wait for a synchronous standby.
 */
export function sessions({ store, read }: Context, ids: readonly string[]): Targets {
  return oneByOne(
    async () =>
      ((await read(readBlockers)) ?? [])
        .filter(({ id }) => id !== '0' && ids.includes(id))
        .map(({ id, seen }) => [id, seen]),
    async (id, seen) => {
      const [row] = await store.query<{ ended: unknown }>(sql`
        select pg_terminate_backend(pid) as ended
        from pg_stat_activity as b
        where pid = cast(${id} as integer)
          and ${TRANSACTION_OF_SESSION} = ${seen}
          and not ${WAITS_FOR_STANDBY}`)
      return row?.ended === true
    },
  )
}

export function fences({ store }: Context, ids: readonly string[]): Targets {
  return oneByOne(
    async () => {
      const found = await Promise.all(ids.map((id) => findFence(store, id)))
      return found.flatMap((fence): Item[] => (fence === undefined ? [] : [[fence.resource, fence.token]]))
    },
    async (id, token) =>
      (await findFence(store, id))?.token === token && (await deleteFence(store, id)) !== undefined,
  )
}

export function openDecisions(context: Context, ids: readonly string[]): Targets {
  const { store } = context
  return oneByOne(
    async () =>
      ((await readTransactions(context))?.transactions ?? [])
        .filter(({ id, decision }) => decision !== null && ids.includes(id))
        .map(({ id, log }) => [id, log]),
    async (id, log) => (await markFinished(store, (await findLogId(store, log)) ?? '', [id], 'forget')) === 1,
  )
}
