/**
 * Wraps a whole task in one transaction, which some remedies need.
 *
 * All statements use the first connection that the task takes from any pool. The task's own transactions
 * become savepoints, so ORMs and HTTP handlers keep working.
 */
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
   * Set when the checkout starts. Resolves after BEGIN to a proxy of the client whose `release` does nothing.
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
      // The task may end during the checkout. The caller of the checkout receives its error.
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
 * the pool connects to another database.
 */
export function outerTransactionClient(
  task: Task,
  pool: Any,
  take: () => Promise<Any>,
): Promise<Any> | undefined {
  const outer = outerTransactions.get(task)
  if (outer === undefined) return undefined
  const address = addressOf(pool)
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

function addressOf({ options }: Any): string {
  const { connectionString, host, port, database } = options
  return JSON.stringify([connectionString, host, port, database])
}

/** True if the task should run in one transaction, but `client` is not that transaction's connection. */
export function bypassesOuterTransaction(task: Task, client: object): boolean {
  const outer = outerTransactions.get(task)
  return outer !== undefined && outer.client !== undefined && outer.client !== client
}

const SAVEPOINT = 'holdfast_race'

/** In a wrapped task, translates BEGIN, COMMIT and ROLLBACK into savepoint commands. */
export function toSavepointCommand(task: Task, text: string): string {
  const outer = outerTransactions.get(task)
  if (outer === undefined || Number.isNaN(outer.savepoints)) return text
  if (/^\s*(begin|start\s+transaction)\b/i.test(text)) {
    outer.savepoints += 1
    return `savepoint ${SAVEPOINT}_${outer.savepoints}`
  }
  // Ignore SET TRANSACTION, because the outer transaction determines the isolation level.
  if (/^\s*set\s+(local\s+)?transaction\b/i.test(text)) return 'select 1'
  const [, word = ''] = /^\s*(commit|end|rollback|abort)\b(?!\s+(to|prepared)\b)/i.exec(text) ?? []
  if (word === '' || outer.savepoints === 0) return text
  const name = `${SAVEPOINT}_${outer.savepoints}`
  outer.savepoints -= 1
  return /commit|end/i.test(word) ? `release savepoint ${name}` : `rollback to savepoint ${name}`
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
