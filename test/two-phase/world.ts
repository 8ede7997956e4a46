/** The test fixture: two participant databases and a decision log, which an ordinary role uses. */

import { afterAll, beforeAll, beforeEach } from 'vitest'
import { tempFolder } from '#support/files'
import type { TwoPhaseSetup } from '#support/on-store'
import { freshPool } from '#support/postgres'
import { until } from '#support/wait'
import { migrations } from '../../src/migrations/index.ts'
import { migrate } from '../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../src/store/store.ts'
import type { TwoPhase } from '../../src/two-phase/two-phase.ts'
import { createLogin, runAt } from './roles.ts'
import { type Addresses, coordinatorOf, openStores, type Place } from './stores.ts'

export { move, type Place, places } from './stores.ts'

export interface World extends AsyncDisposable {
  readonly at: Addresses
  readonly orders: Store
  readonly payments: Store
  readonly log: Store
  coordinator(options?: Partial<TwoPhaseSetup>): TwoPhase
  /** Deletes all inserted ids and all decisions. */
  empty(): Promise<void>
  /** Reads the ids in each database and the remaining prepared transactions, using plain SQL. */
  audit(): Promise<{ orders: string[]; payments: string[]; prepared: string[] }>
}

const CREATE_TABLE = 'create table moved (id text primary key)'

export async function openWorld(place: Place): Promise<World> {
  const folder = tempFolder('two-phase')
  const fresh = () => freshPool({}, 'all tables')
  const databases = [await fresh(), ...(place === 'sqlite' ? [] : [await fresh()])]
  const apart = place === 'apart' ? await fresh() : undefined
  for (const { url } of databases)
    await runAt(url, `${CREATE_TABLE}; grant create on schema public to public`)
  const { asLogin } = await createLogin(
    [...databases, ...(apart ? [apart] : [])].map(({ url }) => url),
    'public',
  )
  const [payments, orders] = databases.map(({ url }) => asLogin(url))
  const at: Addresses = {
    place,
    payments: payments as string,
    orders: orders ?? folder.file('orders.db'),
    log: apart ? asLogin(apart.url) : '',
  }
  const stores = openStores(at)
  if (place === 'sqlite') {
    await migrate(stores.orders, migrations)
    await stores.orders.execute(CREATE_TABLE)
  }
  return {
    at,
    ...stores,
    coordinator: (options) => coordinatorOf(stores, options),
    async empty() {
      for (const store of [stores.orders, stores.payments]) {
        await store.execute('delete from moved')
        await store.execute('delete from holdfast_two_phase_receipt')
      }
      await stores.log.execute('delete from holdfast_two_phase')
    },
    async audit() {
      const ids = async (store: Store) =>
        (await store.read<{ id: string }>('select id from moved order by id')).map((row) => row.id)
      const prepared: string[] = []
      for (const { pool } of databases) {
        const { rows } = await pool.query<{ gid: string }>(
          'select gid from pg_prepared_xacts where database = current_database()',
        )
        prepared.push(...rows.map((row) => row.gid))
      }
      return { orders: await ids(stores.orders), payments: await ids(stores.payments), prepared }
    },
    async [Symbol.asyncDispose]() {
      await stores.close()
      for (const database of [...databases, ...(apart ? [apart] : [])]) await database.drop()
      folder.remove()
    },
  }
}

/** Shares one fixture among the tests of a block, and empties it before each test. */
export function useWorld(place: Place, use: (world: World) => void): void {
  let world: World
  beforeAll(async () => {
    world = await openWorld(place)
    use(world)
  })
  beforeEach(() => world.empty())
  afterAll(() => world[Symbol.asyncDispose]())
}

export const NOTHING = { orders: [], payments: [], prepared: [] }
export const moved = (...ids: string[]) => ({ orders: ids, payments: ids, prepared: [] })

/**
 * Repeats recovery until no unfinished transaction remains. One pass may not be enough, because the server
 * can still be running a statement of a killed process.
 */
export async function recoverAll(world: World): Promise<void> {
  const twoPhase = world.coordinator()
  await until(
    async () => {
      await twoPhase.recover({ inDoubtTimeoutMs: 0, timeoutMs: 1_000 })
      return (await world.audit()).prepared.length === 0 && (await twoPhase.decisions()).length === 0
    },
    { intervalMs: 50, what: 'recovery to settle everything' },
  )
}
