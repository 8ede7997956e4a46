import { createHash } from 'node:crypto'
import { HoldfastError } from 'holdfast/internal'
import { RACE_STALL_MS, type Race } from '../race.ts'
import type { PoolLike, RawClient } from './intercept-pg.ts'

/**
 * Returns the race's `pg` pool.
 * @throws CONFIG_INVALID if the store is not supported
 */
export function poolOf({ name, definition: { store } }: Race): PoolLike & { readonly options: object } {
  const pool = store as Partial<PoolLike>
  if (typeof pool?.Client !== 'function' || pool.options === undefined) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `race "${name}"`,
      problems: [
        'store must be a pg.Pool: the search needs PostgreSQL, and does not support SQLite or other stores',
      ],
    })
  }
  return pool as PoolLike & { options: object }
}

/**
 * Opens a control connection with the pool's settings.
 * It has a lock timeout, so that `setup` fails instead of hanging if an earlier task still holds a lock.
 */
export async function openControl(
  pool: PoolLike & { readonly options: object },
  { stallTimeoutMs = RACE_STALL_MS }: { readonly stallTimeoutMs?: number } = {},
): Promise<RawClient> {
  const client = pool.spares?.pop() ?? (await connect(pool))
  await client.query(`set synchronous_commit = off; set lock_timeout = ${Math.ceil(stallTimeoutMs)}`)
  return client
}

/**
 * Closes a connection that the search used for its own queries. If the pool has a `spares` list, the connection is
 * kept there for reuse instead, after its temporary tables and advisory locks are cleared.
 */
export async function closeControl({ spares }: PoolLike, client: RawClient): Promise<void> {
  if (spares === undefined) return client.end()
  await client.query('discard temp; select pg_catalog.pg_advisory_unlock_all()').then(
    () => spares.push(client),
    () => client.end(),
  )
}

/** Returns a prepared query. Queries over all tables or the catalog take longer to plan than to run. */
export function prepared(text: string, values: unknown[] = []): Parameters<RawClient['query']>[0] {
  return { name: `holdfast_race_${createHash('sha1').update(text).digest('hex')}`, text, values }
}

async function connect(pool: PoolLike): Promise<RawClient> {
  // The pool makes `password` non-enumerable, so spreading the options does not copy it.
  const { password } = pool.options as { password?: unknown }
  const client = new pool.Client({ ...pool.options, ...(password === undefined ? {} : { password }) })
  try {
    await client.connect()
  } catch (cause) {
    throw new HoldfastError(
      'STORE_UNAVAILABLE',
      { reason: 'PostgreSQL could not be reached' },
      { outcome: 'not-applied', cause },
    )
  }
  return client
}
