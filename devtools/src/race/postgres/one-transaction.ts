/**
 * Wraps a whole task in one transaction, which some remedies need.
 *
 * All statements use the first connection that the task takes from any `pg.Pool`. If the task's client does not come
 * from such a pool, as with Knex, the search opens a connection for it. The task's own transactions become
 * savepoints, so ORMs and HTTP handlers keep working.
 */
import { replaceStatements } from '../../sql/rewrite.ts'
import { currentTask, type Task } from '../scheduler/task.ts'

// biome-ignore lint/suspicious/noExplicitAny: the driver's pool and client are passed through
type Any = any

interface OuterTransaction {
  readonly begin: string
  /** The driver's own client; undefined until the task takes a connection. */
  client: Any
  /** Identifies the server and database of the client. */
  address: string
  /**
   * The connection that all of the task's statements share. The promise is created at the task's first checkout, and
   * resolves once BEGIN has run. Calling `release` on this connection does nothing, so the transaction stays open.
   */
  shared: Promise<Any> | undefined
  /** How many transactions the task itself has open. Each of them runs as a savepoint. */
  savepoints: number
}

const outerTransactions = new WeakMap<Task, OuterTransaction>()

/** Wraps a task so that all its statements run in one transaction, which commits when the task returns. */
export function inOneTransaction(body: () => unknown, begin: string): () => Promise<unknown> {
  return async () => {
    const task = currentTask.getStore()
    if (task === undefined) return body()
    const outer: OuterTransaction = {
      begin,
      client: undefined,
      address: '',
      shared: undefined,
      savepoints: 0,
    }
    outerTransactions.set(task, outer)
    const end = async (command: string): Promise<void> => {
      // The task may end while it is still acquiring its connection, so wait for that. An error can be ignored here,
      // because the code that asked for the connection receives it.
      await outer.shared?.catch(() => {})
      outerTransactions.delete(task)
      await outer.client?.query(command)
    }
    try {
      const value = await body()
      await end('commit')
      return value
    } catch (error) {
      if (outerTransactions.has(task)) await end('rollback').catch(() => {}) // keep the original error
      throw error
    } finally {
      outer.client?.release()
    }
  }
}

/**
 * Returns the connection of the task's outer transaction. Returns undefined if the task is not wrapped, or if
 * `source`, which is a pool or a client, connects to another database.
 */
export function outerTransactionClient(
  task: Task,
  source: Any,
  take: () => Promise<Any>,
): Promise<Any> | undefined {
  const outer = outerTransactions.get(task)
  if (outer === undefined) return undefined
  const address = addressOf(source)
  if (outer.shared !== undefined) return outer.address === address ? outer.shared : undefined
  outer.address = address
  outer.shared = take().then(
    async (client) => {
      outer.client = client
      const { savepoints } = outer
      outer.savepoints = Number.NaN // prevents this BEGIN from becoming a savepoint
      await client.query(outer.begin)
      outer.savepoints = savepoints
      return withoutRelease(client, outer)
    },
    (error: unknown) => {
      outer.shared = undefined // the task may retry the checkout
      throw error
    },
  )
  return outer.shared
}

const addresses = new WeakMap<object, string>()

function addressOf(source: Any): string {
  if (!addresses.has(source)) {
    const { host, port, database } = source.Client === undefined ? source : new source.Client(source.options)
    addresses.set(source, JSON.stringify([host, port, database]))
  }
  return addresses.get(source) as string
}

/** True if the task should run in one transaction, but `client` is not that transaction's connection. */
export function bypassesOuterTransaction(task: Task, client: object): boolean {
  const outer = outerTransactions.get(task)
  return outer !== undefined && outer.client !== client
}

const SAVEPOINT = 'holdfast_race'

/** In a wrapped task, translates BEGIN, COMMIT and ROLLBACK into savepoint commands. */
export function toSavepointCommand(task: Task, text: string): string {
  const outer = outerTransactions.get(task)
  if (outer === undefined || Number.isNaN(outer.savepoints)) return text
  return replaceStatements(text, ({ kind }) => {
    if (kind === 'begin') {
      outer.savepoints += 1
      return `savepoint ${SAVEPOINT}_${outer.savepoints}`
    }
    // Ignore SET TRANSACTION, because the outer transaction determines the isolation level.
    if (kind === 'set transaction') return 'select 1'
    if ((kind !== 'commit' && kind !== 'rollback') || outer.savepoints === 0) return undefined
    const name = `${SAVEPOINT}_${outer.savepoints}`
    outer.savepoints -= 1
    return kind === 'commit' ? `release savepoint ${name}` : `rollback to savepoint ${name}`
  })
}

function withoutRelease(client: Any, outer: OuterTransaction): Any {
  return new Proxy(client, {
    get(of, property) {
      if (property === 'release') return () => {}
      if (property === 'getTransactionStatus') return () => (outer.savepoints > 0 ? 'T' : 'I')
      const value = Reflect.get(of, property, of)
      return typeof value === 'function' ? value.bind(of) : value
    },
  })
}

const ATTEMPTS_MAX = 10

/**
 * Wraps a task so that it restarts after a retryable error. An HTTP handler may catch the error and return
 * normally, so the task also restarts if `wasRefused` returns true.
 */
export function withTaskRetry(
  body: () => unknown,
  isRetryable: (error: unknown) => boolean,
  wasRefused: () => boolean = () => false,
): () => Promise<unknown> {
  return async () => {
    for (let attempt = 1; ; attempt += 1) {
      try {
        const value = await body()
        if (attempt === ATTEMPTS_MAX || !wasRefused()) return value
      } catch (error) {
        if (attempt === ATTEMPTS_MAX || !isRetryable(error)) throw error
      }
    }
  }
}

/** Provides the connection for a task's outer transaction if the task does not use a `pg.Pool`. */
export class SpareConnections {
  readonly #all: Any[] = []
  readonly #idle = new Set<Any>()

  /**
   * Returns a connection to the database of `client`, with the settings and type parsers of that client.
   * Call this outside the task.
   */
  async take(client: Any): Promise<Any> {
    const idle = [...this.#idle].find((one) => addressOf(one) === addressOf(client))
    if (this.#idle.delete(idle)) return idle
    const { connectionParameters: parameters, password, _types: types } = client
    const spare = Object.assign(new client.constructor({ ...parameters, password }), { _types: types })
    this.#all.push(spare.on('error', () => {}))
    await spare.connect()
    const { rows } = await client.query(
      `select name, setting from pg_catalog.pg_settings where source = 'session'`,
    )
    for (const { name, setting } of rows)
      await spare.query('select pg_catalog.set_config($1, $2, false)', [name, setting])
    return Object.assign(spare, { release: () => this.#idle.add(spare) })
  }

  async end(): Promise<void> {
    await Promise.allSettled(this.#all.map((spare) => spare.end()))
  }
}
