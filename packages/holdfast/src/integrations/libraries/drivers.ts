/** The code for drivers that several adapters share. */
import type { AdapterResult, AdapterStatement } from '../../api/adapter/adapter.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { unref } from '../../core/time/host-timers.ts'
import { transactionEndedError } from '../../store/orm/gate.ts'
import { type Foreign, refuseStatement } from '../../store/orm/watch.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'

/** @throws UNSUPPORTED for postgres.js 3, which sends the statements of a transaction even after its end */
export function requirePostgresJs4(sql: Foreign): void {
  if (typeof sql.batch === 'function') return
  throw new HoldfastError('UNSUPPORTED', {
    reason:
      'postgres.js 3 sends statements even after their transaction has ended; run "npm install postgres@4", or use pg',
  })
}

export async function queryPostgresJs(
  root: Foreign,
  tx: Foreign,
  { text, values }: AdapterStatement,
): Promise<AdapterResult> {
  const result = await tx.unsafe(text, values)
  if (!root.options.transform.column.from) return { rows: [...result], rowCount: result.count }
  // Undo `transform: postgres.camel` and its siblings.
  const toSnake = (name: string) =>
    name
      .replace(/(?<!^)[A-Z]/g, '_$&')
      .replaceAll('-', '_')
      .toLowerCase()
  const rename = (row: object) =>
    Object.fromEntries(Object.entries(row).map(([name, value]) => [toSnake(name), value]))
  return { rows: [...result].map(rename), rowCount: result.count }
}

export async function queryPglite(
  tx: Foreign,
  { text, values, returnsRows }: AdapterStatement,
): Promise<AdapterResult> {
  // Only `exec` accepts several statements.
  const { rows, affectedRows = 0 } =
    values.length === 0 ? (await tx.exec(text)).at(-1) : await tx.query(text, values)
  return { rows, rowCount: returnsRows ? rows.length : affectedRows }
}

/**
 * Returns a stand-in for a pooled `pg` client, which the pool hands to others after the transaction. It rejects
 * the statements that `isRefused` selects. Properties that are set on it do not reach the client.
 */
export function guardPg(client: Foreign, isRefused: (text: string) => boolean): Foreign {
  function query(config: Foreign, ...rest: Foreign[]): unknown {
    if (!isRefused(config?.text ?? config)) return client.query(config, ...rest)
    return refuseStatement(config, rest.at(-1))
  }
  return new Proxy<Foreign>(
    { query },
    {
      getPrototypeOf: () => Object.getPrototypeOf(client),
      has: (_, key) => key in client,
      get(own, key) {
        if (Object.hasOwn(own, key)) return own[key]
        return typeof client[key] === 'function' && key !== 'constructor'
          ? client[key].bind(client)
          : client[key]
      },
    },
  )
}

/** Older versions of PGlite do not close a transaction that they roll back. */
export function revokePglite(tx: Foreign): void {
  for (const method of ['query', 'exec', 'sql']) tx[method] = () => Promise.reject(transactionEndedError())
}

/**
 * Returns a function that opens another connection to the file of `db`, with the same driver. A callback can
 * await, so on the application's connection its transaction would include the writes of other requests.
 */
export function reopen(db: Foreign): () => SqliteDatabaseLike {
  return () => {
    const [{ file }] = db.prepare('pragma database_list').all()
    if (file) return new db.constructor(file)
    // A database in memory has only this connection. The store must not close it.
    return {
      prepare: (text) => db.prepare(text),
      exec: (text) => db.exec(text),
      close() {},
      get inTransaction() {
        return db.inTransaction ?? db.isTransaction
      },
    }
  }
}

const watched = new WeakSet<object>()

/**
 * MikroORM 7 and Prisma 6 do not release a connection whose COMMIT or ROLLBACK has failed, so each lost
 * connection would shrink their `pg.Pool` for good.
 */
export function releaseLostConnections(pool: Foreign): void {
  if (typeof pool?.totalCount !== 'number' || watched.has(pool)) return
  watched.add(pool)
  const inUse = new WeakSet<object>()
  pool.on('release', (_: unknown, client: object) => inUse.delete(client))
  pool.on('acquire', (client: Foreign) => {
    inUse.add(client)
    if (watched.has(client)) return
    watched.add(client)
    const discard = (): void => {
      if (!inUse.has(client)) return
      client.release(true)
      client.release = () => {} // the holder may still release it
    }
    client.once('end', discard)
    onFailedCommitOfPrisma(client, () => {
      const { release } = client // the pool creates a new function for each holder
      unref(setTimeout(() => client.release === release && discard(), RELEASE_TIMEOUT_MS))
    })
  })
}

/** How long Prisma gets to release a connection itself, after a COMMIT has failed without losing it. */
const RELEASE_TIMEOUT_MS = 1_000

function onFailedCommitOfPrisma(client: Foreign, listener: () => void): void {
  const { query } = client
  client.query = function (this: unknown, ...given: Foreign[]) {
    const result = query.apply(this, given)
    if (given[0]?.text === 'COMMIT' && given[0].rowMode === 'array') result?.catch?.(listener)
    return result
  }
}
