import {
  type Holdfast,
  type OwnTransaction,
  sql,
  type WorkDefinition,
  type Worker,
  type WorkerOptions,
  type WorkState,
} from 'holdfast'
import { type GoBack, keepState } from '#support/go-back'
import { LONG_TTL_MS } from '#support/leases'
import { type StoreAt, storeOf } from '#support/store-at'
import { freshStore, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { deferred } from '../../src/core/time/deferred.ts'
import { readCalls } from '../../src/work/rows/call-statements.ts'

export type Hf = Holdfast<OwnTransaction>

export interface OpenedStore extends StoreAt {
  /** Opens a second database of the same kind, with the same tables. */
  second(): Promise<StoreAt>
}

export const EFFECTS = 'create table effects (saga text not null, what text not null)'

/**
 * Stores with all Holdfast tables and a table `effects`. That table has no unique key, so an effect that
 * happens twice leaves two rows.
 */
export const stores: readonly { readonly name: StoreKind; open(): Promise<OpenedStore> }[] = storeKinds.map(
  (name) => ({
    name,
    async open() {
      const opened: StoreAt[] = []
      const open = async (): Promise<StoreAt> => {
        const one = await freshStore(name, { pool: { max: 12 } })
        opened.push(one)
        await one.store.execute(EFFECTS)
        return one
      }
      return {
        ...(await open()),
        second: open,
        async [Symbol.asyncDispose]() {
          for (const one of opened) await one[Symbol.asyncDispose]()
        },
      }
    },
  }),
)

/** Starts a worker that polls often and parks immediately. Disposing of it stops it. */
export async function startWorker(
  hf: Hf,
  definitions: readonly WorkDefinition[],
  options: WorkerOptions = {},
): Promise<Worker & AsyncDisposable> {
  const worker = hf.worker(definitions, {
    pollIntervalMs: 20,
    parkDelayMs: 0,
    ttlMs: LONG_TTL_MS,
    ...options,
  })
  await worker.start()
  return Object.assign(worker, { [Symbol.asyncDispose]: () => worker.stop() })
}

/** Waits until the saga has left its worker's memory. Only then is its state `waiting`. */
export async function untilParked(handle: { state(): Promise<WorkState> }): Promise<void> {
  await until(async () => (await handle.state()) === 'waiting', { what: 'the saga to be parked' })
}

/** Quick retries, for steps that fail on purpose. */
export const quick = { initialDelayMs: 1, maxDelayMs: 5 }

export async function effectsOf(hf: Hf, saga: string): Promise<string[]> {
  const rows = await storeOf(hf).query<{ what: string }>(sql`select what from effects where saga = ${saga}`)
  return rows.map((row) => row.what)
}

const STAGES = ['begun', '', ' compensated', ' confirmed']

/** The calls of a saga in the order in which they began, such as `charge done compensated`. */
export async function journalOf(hf: Hf, id: string): Promise<string[]> {
  const store = storeOf(hf)
  const rows = await store.query<{ step: string; kind: string; stage: unknown; outcome: string | null }>(
    sql`select step, kind, stage, outcome from ${store.table('work_call')}
      where incarnation = (select incarnation from ${store.table('work')} where id = ${id}) order by begin_order`,
  )
  return rows.map(({ step, kind, stage, outcome }) =>
    Number(stage) === 0 ? `${step || kind} begun` : `${step || kind} ${outcome}${STAGES[Number(stage)]}`,
  )
}

/** Reads the stored state of a saga, and the rows of its journal. */
export function storedSaga(hf: Hf, id: string) {
  const store = storeOf(hf)
  return store.transaction(
    async (tx) => {
      const [row] = await tx.query<{ state: WorkState; reason: string | null; incarnation: unknown }>(
        sql`select state, reason, incarnation from ${store.table('work')} where id = ${id}`,
      )
      if (row === undefined) throw new Error(`there is no saga "${id}"`)
      const incarnation = Number(row.incarnation)
      return { ...row, entries: (await readCalls(tx, [incarnation])).get(incarnation) ?? [] }
    },
    { readOnly: true },
  )
}

/** The distinct ids of the messages with this key, whether or not a worker has moved them to the queue yet. */
export async function messageIdsOf(hf: Hf, key: string): Promise<string[]> {
  const store = storeOf(hf)
  const idsIn = (table: string) =>
    sql`select message_id from ${store.table(table)} where message_key = ${key}`
  const rows = await store.query<{ message_id: string }>(
    sql`${idsIn('outbox')} union ${idsIn('queue_message')} order by 1`,
  )
  return rows.map((row) => row.message_id)
}

/** Keeps a step in flight. Use `pass` as the step's work: it resolves only after `open` is called. */
export function gate(): { readonly reached: Promise<void>; pass(): Promise<void>; open(): void } {
  const [reached, opened] = [deferred<void>(), deferred<void>()]
  const pass = (): Promise<void> => {
    reached.resolve()
    return opened.promise
  }
  return { reached: reached.promise, pass, open: () => opened.resolve() }
}

/** Takes a snapshot of the database at this file path or URL. Returns a function that restores it. */
export const keepStateAt = (at: string): Promise<GoBack> =>
  keepState(at.startsWith('postgres') ? at : `sqlite:${at}`)
