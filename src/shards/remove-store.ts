/**
 * Removes a store from the directory, and releases its keys. The database behind the name is in one of four states:
 *
 * - `live`: it is the database recorded under that name. One transaction checks it for unfinished work and
 *   seals it (makes its tables reject writes), so that a process with an outdated `storeOf` cannot add work
 *   afterwards.
 * - `replaced`: the connection string now leads to a different database. The new database is not changed, and
 *   takes over the name.
 * - `gone`: the database or its tables do not exist, or it has been sealed by an earlier call.
 * - `unknown`: it is unreachable, or not configured in this process. Only the operator can know that it has
 *   no work.
 *
 * On Citus, every key must have a store. So only a lost store is removed, and an empty one takes its name.
 *
 * The records are deleted last. At worst, a leftover record causes a key to be rejected, so the call can be repeated.
 */
import { describeUnfinished } from '../admin/queries/unfinished.ts'
import { isHoldfastError } from '../core/errors/errors.ts'
import { checkArguments, show } from '../core/validation/arguments.ts'
import { REMOVED, sealRemoved } from '../store/migrations/seal.ts'
import { sql } from '../store/sql/sql.ts'
import type { Store, Transaction } from '../store/store.ts'
import { readFact } from './directory.ts'
import type { StoreSet } from './store-set.ts'

export interface RemoveOptions {
  /**
   * Removes the store even if it is unreachable or not configured in this process. Any unfinished work in it
   * is lost. Default false.
   */
  readonly force?: boolean | undefined
  /** Checks and counts, but changes nothing. Default false. */
  readonly dryRun?: boolean | undefined
}

export interface Removal {
  /** How many keys the other stores had recorded for the store. */
  readonly keys: number
  /**
   * The other stores that could not be changed. They may still reject these keys, so repeat the call later.
   */
  readonly unreachable: readonly string[]
}

type State = 'live' | 'replaced' | 'gone' | 'unknown'

const SUBJECT = 'shards.remove'
const TIMEOUT_MS = 5_000
const BATCH_ROWS = 10_000

export async function removeStore(set: StoreSet, name: string, options: RemoveOptions): Promise<Removal> {
  const { home } = await set.open()
  const { citus } = set.source
  const own = set.members.get(name)?.internals.store
  const others = await Promise.all(
    [...(await set.stores())].flatMap(([other, store]) =>
      other === name ? [] : readRecords(store, name).then((records) => ({ name: other, store, records })),
    ),
  )
  const ids = others.flatMap(({ records }) => records?.id ?? [])
  const keys = others.reduce((sum, { records }) => sum + (records?.keys ?? 0), 0)
  const { state, id } = await examine(own, ids)
  checkArguments(SUBJECT, own !== undefined || ids.length + keys > 0 || `there is no store ${show(name)}`)
  const replace = own && state !== 'replaced' ? await citus?.planReplacement(name) : undefined
  const keepsName = state === 'replaced' || replace !== undefined
  checkArguments(
    SUBJECT,
    name !== home || keepsName || 'the home store cannot be removed',
    state !== 'unknown' ||
      options.force === true ||
      `the store "${name}" cannot be checked for unfinished work; if that work may be lost, use force`,
  )
  if (own && state === 'live') {
    await own.transaction(refuseUnfinished, { readOnly: true })
    if (!options.dryRun) await sealRemoved(own, refuseUnfinished)
  }
  const unreachable = others.flatMap(({ name, records }) => (records ? [] : name))
  if (options.dryRun) return { keys, unreachable }
  for (const { store, records } of others)
    if (records?.id !== undefined || records?.keys)
      await forget(store, name, state === 'replaced' ? id : undefined)
  if (own && state !== 'replaced' && id !== undefined) await forget(own, name, undefined)
  await set.forget(name, keepsName)
  if (replace !== undefined) {
    await replace()
    await set.open(true)
    await set.named(SUBJECT, name).hf.migrate()
  }
  return { keys, unreachable }

  async function refuseUnfinished(tx: Transaction): Promise<void> {
    const unfinished = await describeUnfinished(tx)
    checkArguments(
      SUBJECT,
      unfinished.length === 0 || `the store "${name}" has unfinished work: ${unfinished.join(', ')}`,
    )
  }
}

async function examine(
  own: Store | undefined,
  recordedIds: readonly string[],
): Promise<{ state: State; id?: string | undefined }> {
  if (own === undefined) return { state: 'unknown' }
  try {
    const id = await readFact(own, 'id')
    const name = await readFact(own, 'name')
    if (name === REMOVED) return { state: 'gone', id }
    return { state: recordedIds.some((recorded) => recorded !== id) ? 'replaced' : 'live', id }
  } catch (error) {
    if (isGone(error)) return { state: 'gone' }
    if (isHoldfastError(error, 'STORE_UNAVAILABLE') || isHoldfastError(error, 'TRANSACTION_TIMEOUT'))
      return { state: 'unknown' }
    throw error
  }
}

function isGone(error: unknown): boolean {
  const noDatabase = ((error as Error).cause as { code?: unknown } | undefined)?.code === '3D000'
  return noDatabase || isHoldfastError(error, 'SCHEMA_VERSION_MISMATCH')
}

/**
 * Matches the directory rows that assign a key to the store `name`. Excludes the rows `home` and `name`,
 * whose value is a store's name too.
 */
const keysOf = (name: string) => sql`value = ${name} and subject not in ('home', 'name')`

/** Returns undefined if the store is unreachable. */
async function readRecords(
  store: Store,
  name: string,
): Promise<{ id: string | undefined; keys: number } | undefined> {
  const facts = store.table('placement')
  const read = sql`
    select
      (select value from ${facts} where subject = ${`store ${name}`}) as id,
      (select count(*) from ${facts} where ${keysOf(name)}) as keys`
  return store
    .transaction((tx) => tx.query<{ id: string | null; keys: unknown }>(read), {
      readOnly: true,
      timeoutMs: TIMEOUT_MS,
    })
    .then(
      ([row]) => ({ id: row?.id ?? undefined, keys: Number(row?.keys) }),
      (error: unknown) => (isGone(error) ? { id: undefined, keys: 0 } : undefined),
    )
}

/**
 * Deletes the directory rows about the store `name`. Its id goes last, so that a repeated call after an
 * interruption can still detect that the store's database was replaced.
 */
async function forget(store: Store, name: string, keptId = ''): Promise<void> {
  const facts = store.table('placement')
  const batch = sql`
    delete from ${facts}
    where subject in (select subject from ${facts} where ${keysOf(name)} limit ${BATCH_ROWS})`
  while ((await store.execute(batch)) === BATCH_ROWS);
  await store.execute(sql`delete from ${facts} where subject = ${`store ${name}`} and value <> ${keptId}`)
}
