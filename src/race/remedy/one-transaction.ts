/**
 * Tries a remedy on a task whose statements are spread over several transactions: all of them go into one, on the connection
 * that the task takes first, from whichever pool. Its own transactions become savepoints, so that ORMs and HTTP handlers
 * work as before.
 */
import { currentTask, type Task } from '../task.ts'

// biome-ignore lint/suspicious/noExplicitAny: a driver's pool and client, passed on as they are
type Any = any

/** The transaction around a task. */
interface Whole {
  readonly begin: string
  /** The driver's own client; undefined until the task takes a connection. */
  client: Any
  /** Where the client leads. */
  address: string
  /** The same client for the task, which cannot release it. */
  shared: Any
  /** Open transactions of the task itself. */
  savepoints: number
}

const wholes = new WeakMap<Task, Whole>()

/** The task with all of its statements in one transaction, which is committed when the task returns. */
export function inOneTransaction(body: () => unknown, begin: string): () => Promise<unknown> {
  return async () => {
    const task = currentTask.getStore()
    if (task === undefined) return body()
    const whole: Whole = { begin, client: undefined, address: '', shared: undefined, savepoints: 0 }
    wholes.set(task, whole)
    const end = async (command: string): Promise<void> => {
      wholes.delete(task)
      await whole.client?.query(command)
    }
    try {
      const value = await body()
      await end('commit')
      return value
    } catch (error) {
      if (wholes.has(task)) await end('rollback').catch(() => {}) // the first error counts
      throw error
    } finally {
      whole.client?.release()
    }
  }
}

/** The connection of the transaction around this task; undefined if there is none, or if the pool leads elsewhere. */
export function wholeClient(task: Task, pool: Any, take: () => Promise<Any>): Promise<Any> | undefined {
  const whole = wholes.get(task)
  if (whole === undefined) return undefined
  const address = addressOf(pool)
  if (whole.client !== undefined) return whole.address === address ? Promise.resolve(whole.shared) : undefined
  whole.address = address
  return take().then(async (client) => {
    whole.client = client
    whole.shared = withoutRelease(client, whole)
    const { savepoints } = whole
    whole.savepoints = Number.NaN // its own BEGIN is none of the task's
    await client.query(whole.begin)
    whole.savepoints = savepoints
    return whole.shared
  })
}

function addressOf({ options }: Any): string {
  const { connectionString, host, port, database } = options
  return JSON.stringify([connectionString, host, port, database])
}

/** True for a statement outside of the transaction around its task. */
export function strays(task: Task, client: object): boolean {
  const whole = wholes.get(task)
  return whole !== undefined && whole.client !== undefined && whole.client !== client
}

const SAVEPOINT = 'holdfast_race'

/** The command for a savepoint in place of one for a transaction, within the transaction around a task. */
export function nested(task: Task, text: string): string {
  const whole = wholes.get(task)
  if (whole === undefined || Number.isNaN(whole.savepoints)) return text
  if (/^\s*(begin|start\s+transaction)\b/i.test(text)) {
    whole.savepoints += 1
    return `savepoint ${SAVEPOINT}_${whole.savepoints}`
  }
  // The level is that of the transaction around.
  if (/^\s*set\s+(local\s+)?transaction\b/i.test(text)) return 'select 1'
  const [, word = ''] = /^\s*(commit|end|rollback|abort)\b(?!\s+(to|prepared)\b)/i.exec(text) ?? []
  if (word === '' || whole.savepoints === 0) return text
  const name = `${SAVEPOINT}_${whole.savepoints}`
  whole.savepoints -= 1
  return /commit|end/i.test(word) ? `release savepoint ${name}` : `rollback to savepoint ${name}`
}

function withoutRelease(client: Any, whole: Whole): Any {
  return new Proxy(client, {
    get(of, property) {
      if (property === 'release') return () => {}
      if (property === 'getTransactionStatus') return () => (whole.savepoints > 0 ? 'T' : 'I')
      const value = Reflect.get(of, property, of)
      return typeof value === 'function' ? value.bind(of) : value
    },
  })
}

/** A task that is run again so often is given up: another one makes progress, or none does. */
const ATTEMPTS_MAX = 10

/**
 * The task, run again from its beginning while it is refused in one of these ways. `wasRefused` is asked after a task that
 * returned, since an HTTP handler turns an error into a response.
 */
export function runAgain(
  body: () => unknown,
  fits: (error: unknown) => boolean,
  wasRefused: () => boolean = () => false,
): () => Promise<unknown> {
  return async () => {
    for (let attempt = 1; ; attempt += 1) {
      try {
        const value = await body()
        if (attempt === ATTEMPTS_MAX || !wasRefused()) return value
      } catch (error) {
        if (attempt === ATTEMPTS_MAX || !fits(error)) throw error
      }
    }
  }
}
