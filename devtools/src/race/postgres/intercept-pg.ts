/** Patches `pg` so that a task's queries and pool checkouts become steps. Other callers are not scheduled. */
import { setTimeout as delay } from 'node:timers/promises'
import { currentTask, type DriverClient, outsideTask, type Task } from '../scheduler/task.ts'
import { type Any, deliver, enqueueQuery, type Interception, takenBy } from './enqueue-query.ts'
import { bypassesOuterTransaction, outerTransactionClient, SpareConnections } from './one-transaction.ts'
import type { SessionStates } from './session-state.ts'
import { transactionStatus, watchTransactionStatus } from './transaction-status.ts'

export interface PoolLike {
  readonly options: { readonly max?: number }
  readonly Client: new (options: object) => RawClient
  /** If set, idle control connections are kept here for reuse, because a new connection must load the catalog again. */
  readonly spares?: RawClient[]
}

/** The control connection: a `pg` client that the search uses for its own queries. */
export interface RawClient extends DriverClient {
  connect(): Promise<unknown>
  query(
    text: string | { readonly name: string; readonly text: string; readonly values?: unknown[] },
    values?: unknown[],
  ): Promise<{ rows: Any[]; rowCount: number | null; command: string }>
  end(): Promise<void>
}

/**
 * Patches the driver that created `pool`, until the returned function is called.
 *
 * Pooled connections use `synchronous_commit = off` during that time. The search does not test power
 * failures, and waiting for the disk would take most of its time.
 */
export function interceptPg(pool: PoolLike, interception: Interception): () => Promise<void> {
  const { taskCount } = interception
  const client = pool.Client.prototype
  const pools = poolPrototype(pool)
  const { query, connect, end: endClient } = client
  const { connect: take, end: endPool } = pools
  const asyncCommitClients = new Set<Any>()
  const spares = new SpareConnections()
  const checkout = function asyncCommitCheckout(this: Any, callback?: Any): unknown {
    const taken = Promise.resolve(take.call(this)).then(async (taken: Any) => {
      if (!asyncCommitClients.has(taken)) {
        asyncCommitClients.add(taken)
        await query.call(taken, DISABLE_SYNC_COMMIT)
      }
      watchRelease(taken, interception.sessions)
      return taken
    })
    if (typeof callback !== 'function') return taken
    taken.then(
      (it: Any) => callback(undefined, it, it.release.bind(it)),
      (error: unknown) => callback(error),
    )
    return undefined
  }
  client.query = function patchedQuery(this: Any, ...args: Any[]) {
    watchTransactionStatus(this)
    const task = currentTask.getStore()
    if (task === undefined) return query.apply(this, args)
    const outer = bypassesOuterTransaction(task, this)
      ? outerTransactionClient(task, this, () => takeSpare(task, spares, this))
      : undefined
    return outer === undefined
      ? enqueueQuery({ interception, task, client: this, query }, args)
      : redirect(task, outer, args)
  }
  client.connect = function patchedConnect(this: Any, callback?: Any) {
    const task = currentTask.getStore()
    return task === undefined ? connect.call(this, callback) : driverWork(task, this, connect, callback)
  }
  pools.connect = function patchedCheckout(this: Any, callback?: Any) {
    const task = currentTask.getStore()
    if (task === undefined) return checkout.call(this, callback)
    const outer = outerTransactionClient(
      task,
      this,
      () => enqueueCheckout(task, this, checkout, undefined, taskCount) as Promise<Any>,
    )
    return outer === undefined
      ? enqueueCheckout(task, this, checkout, callback, taskCount)
      : deliver(task, outer, callback, withRelease)
  }
  // Closing a connection is not a step, but the scheduler must wait for it.
  const ending = (end: Any) =>
    function patchedEnd(this: Any, callback?: Any) {
      const task = currentTask.getStore()
      return task === undefined ? end.call(this, callback) : driverWork(task, this, end, callback)
    }
  client.end = ending(endClient)
  pools.end = ending(endPool)
  return async () => {
    Object.assign(client, { query, connect, end: endClient })
    Object.assign(pools, { connect: take, end: endPool })
    await spares.end()
    const open = [...asyncCommitClients].filter((one) => one._ended !== true && one._ending !== true)
    const reset = Promise.allSettled(open.map((one) => query.call(one, 'reset synchronous_commit')))
    // A connection that a failed schedule left busy may never reply.
    await Promise.race([reset, delay(RESET_MS, undefined, { ref: false })])
  }
}

const RESET_MS = 1_000

function takeSpare(task: Task, spares: SpareConnections, client: Any): Promise<Any> {
  const take = (done: (error: unknown, spare?: Any) => void) =>
    spares.take(client).then((spare) => done(undefined, spare), done)
  return driverWork(task, spares, take, undefined) as Promise<Any>
}

/** Sends a query on the connection of the task's outer transaction, and not on the client that the task used. */
function redirect(task: Task, outer: Promise<Any>, args: Any[]): unknown {
  const [config] = args
  if (typeof config?.submit === 'function') {
    outer.then((client) => client.query(...args)).catch((error) => config.callback?.(error))
    return config
  }
  const callback = typeof args.at(-1) === 'function' ? args.pop() : undefined
  return deliver(
    task,
    outer.then((client) => client.query(...args)),
    callback,
  )
}

/** Detects a connection that is released with an open transaction or other state, which its next user inherits. */
function watchRelease(client: Any, sessions: SessionStates): void {
  const { release } = client
  client.release = (error?: unknown) => {
    const status = transactionStatus(client)
    const task = takenBy.get(client)
    if (task !== undefined && !error && (status === 'T' || status === 'E')) task.leftOpen ??= status
    if (!error) sessions.released(client)
    return release(error)
  }
}

const DISABLE_SYNC_COMMIT = 'set synchronous_commit = off'

/** Returns the prototype that defines `connect`. The Pool classes of `pg` inherit it from `pg-pool`. */
function poolPrototype(pool: object): Any {
  let at = Object.getPrototypeOf(pool)
  while (at !== null && !Object.hasOwn(at, 'connect')) at = Object.getPrototypeOf(at)
  return at
}

/**
 * Lets the scheduler decide when `pool.connect()` proceeds, because a task can block on a pool just as on a lock. If
 * the pool allows two connections per task and one is available, the checkout proceeds at once.
 */
function enqueueCheckout(task: Task, pool: Any, checkout: Any, callback: Any, taskCount: number): unknown {
  const free = (): boolean => pool.idleCount > 0 || pool.totalCount < pool.options.max
  const take = async (): Promise<Any> => {
    const client = await outsideTask(() => checkout.call(pool))
    takenBy.set(client, task)
    return client
  }
  if (pool.options.max >= 2 * taskCount && free()) return driverWork(task, pool, checkout, callback)
  const answer = task.enqueue({
    kind: 'checkout',
    text: 'take a connection from the pool',
    values: [],
    enabled: free,
    send: take,
  })
  return deliver(task, answer, callback, withRelease)
}

/** Returns the arguments for a `pool.connect` callback. */
function withRelease(client: Any): Any[] {
  return [client, client.release.bind(client)]
}

/**
 * Runs a driver call that is not a step of the schedule, such as opening a connection. The scheduler waits
 * until the call has finished. The callback runs in the task's context.
 */
function driverWork(task: Task, self: Any, method: Any, callback: Any): unknown {
  task.driverWork += 1
  const done = (): void => {
    task.driverWork -= 1
  }
  const work = new Promise((resolve, reject) => {
    outsideTask(() =>
      method.call(self, (error: unknown, ...values: Any[]) => {
        if (error) return reject(error)
        takenBy.set(values[0] ?? self, task)
        resolve(values)
      }),
    )
  }) as Promise<Any[]>
  work.then(done, done)
  if (typeof callback !== 'function') return work.then(([value]) => value)
  work.then(
    (values) => currentTask.run(task, () => callback(undefined, ...values)),
    (error) => currentTask.run(task, () => callback(error)),
  )
  return undefined
}
