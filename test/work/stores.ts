import { type GoBack, keepState } from '#support/go-back'
import { LONG_TTL_MS } from '#support/leases'
import type { StoreAt } from '#support/store-at'
import { freshStore, type StoreKind, storeKinds } from '#support/stores'
import { deferred } from '../../src/core/time/deferred.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'
import type { ResolvedDefinition } from '../../src/work/definition/definition.ts'
import type { WorkRunner } from '../../src/work/runner/runner.ts'
import { type RunnerOptions, sagaRunner } from './engine.ts'

export interface OpenedStore extends StoreAt {
  /** Opens a second database of the same kind, with the same tables. */
  second(): Promise<{ readonly store: Store; readonly at: string }>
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

/** Starts a runner that polls often and parks immediately, and waits until it is ready. */
export async function startRunner(
  store: Store,
  sagas: readonly ResolvedDefinition[],
  options: Partial<RunnerOptions> = {},
): Promise<WorkRunner> {
  const runner = sagaRunner(store, {
    sagas,
    pollIntervalMs: 20,
    parkDelayMs: 0,
    ttlMs: LONG_TTL_MS,
    ...options,
  })
  await runner.ready
  return runner
}

/** Quick retries, for steps that fail on purpose. */
export const quick = { initialDelayMs: 1, maxDelayMs: 5 }

export async function effectsOf(store: Store, saga: string): Promise<string[]> {
  const rows = await store.query<{ what: string }>(
    store.dialect.name === 'postgres'
      ? 'select what from effects where saga = $1'
      : 'select what from effects where saga = ?',
    [saga],
  )
  return rows.map((row) => row.what)
}

const STAGES = ['begun', '', ' compensated', ' confirmed']

/** The calls of a saga in the order in which they began, such as `charge done compensated`. */
export async function journalOf(store: Store, id: string): Promise<string[]> {
  const rows = await store.query<{ step: string; kind: string; stage: unknown; outcome: string | null }>(
    sql`select step, kind, stage, outcome from ${store.table('work_call')}
      where incarnation = (select incarnation from ${store.table('work')} where id = ${id}) order by begin_order`,
  )
  return rows.map(({ step, kind, stage, outcome }) =>
    Number(stage) === 0 ? `${step || kind} begun` : `${step || kind} ${outcome}${STAGES[Number(stage)]}`,
  )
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
