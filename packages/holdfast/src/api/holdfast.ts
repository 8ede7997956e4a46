/** The front door: one object that connects Holdfast to the application's database library. */

import * as v from 'valibot'
import { migrations } from '../admin/tables/index.ts'
import type { ContextCarrier } from '../core/context/carrier.ts'
import type { Logger } from '../core/diagnostics/log.ts'
import { checkArguments, isFunction, isObject } from '../core/validation/arguments.ts'
import type { Stored } from '../core/validation/codec.ts'
import {
  type EntriesOf,
  flag,
  log as logOption,
  objectWith,
  resolveOptions,
  storedName,
  valueThat,
} from '../core/validation/option-schemas.ts'
import type { Broker } from '../messaging/broker/broker.ts'
import { DEFAULT_OUTBOX, Outbox } from '../messaging/outbox/outbox.ts'
import { createStore } from '../store/create-store.ts'
import type { Engine } from '../store/engine/engine.ts'
import { migrate } from '../store/migrations/migration-runner.ts'
import { DEFAULT_SCHEMA } from '../store/migrations/private-schema.ts'
import { applicationTx, callApplication, refuseNesting } from '../store/orm/application-tx.ts'
import type { TransactionOptions } from '../store/store.ts'
import { requireSchema } from '../store/transaction/schema-check.ts'
import { transactionEntries } from '../store/transaction/transaction-options.ts'
import { reportToAttempt } from '../work/attempts/application-function.ts'
import type { SagaContext, SignalSchemas } from '../work/definition/definition.ts'
import type { JobContext } from '../work/definition/job-context.ts'
import { type CronOptions, type CronWork, defineCron } from './cron.ts'
import { type AnyHoldfast, closeAll, INTERNALS, type Internals, type WorkDefinition } from './internals.ts'
import { defineJob, type JobDefinition, type JobOptions } from './job.ts'
import { OnceOptions, type OnceRequest, type OnceSettings, once } from './once.ts'
import { defineSaga, type SagaDefinition, type SagaOptions } from './saga.ts'
import { defineTopic, type Events, type Topic, type TopicDefinition } from './topic.ts'
import { createWorker, type Worker } from './worker.ts'
import type { WorkerOptions } from './worker-options.ts'

export interface HoldfastOptions {
  /** PostgreSQL only. The schema of Holdfast's tables, whatever the `search_path`. Default `holdfast`. */
  readonly schema?: string | undefined
  /** How long `once` and `idempotent` remember the keys that this object stores. Default: 7 days. */
  readonly once?: { readonly retentionMs?: number | undefined } | undefined
  /**
   * Returns the broker that carries events. The first worker calls it, and `close` closes the broker.
   * Default: a queue in the database. You can add a broker with a rolling deploy.
   */
  readonly broker?: (() => Broker | PromiseLike<Broker>) | undefined
  /**
   * Further brokers, which a topic selects by name with its field `broker`. Every worker relays to all of
   * them.
   * Keep the names stable, because events that are not sent yet are stored under them. Default: none.
   */
  readonly brokers?: Readonly<Record<string, () => Broker | PromiseLike<Broker>>> | undefined
  /**
   * PostgreSQL only. Whether to prepare statements. By default, Holdfast does so unless it finds a proxy. Set it
   * to true if your proxy keeps prepared statements.
   */
  readonly prepare?: boolean | undefined
  /** Receives warnings and errors. Default: the console. */
  readonly log?: Logger | undefined
  /**
   * Stores a value, such as a tenant, with each message, job or other work item, and restores it around their callbacks.
   * Without this option, these callbacks see no AsyncLocalStorage value of any caller.
   */
  // biome-ignore lint/suspicious/noExplicitAny: the application chooses the type
  readonly context?: ContextCarrier<any> | undefined
}

export type HoldfastTransactionOptions = Pick<
  TransactionOptions,
  'isolation' | 'readOnly' | 'timeoutMs' | 'retry' | 'signal'
>

export interface Holdfast<Tx> extends AnyHoldfast {
  /**
   * Defines a topic: the events of one kind of entity. Events with the same key keep their order, whatever
   * their type. Different topics have no common order.
   *
   * @throws CONFIG_INVALID
   * @example
   * ```ts
   * const orders = hf.topic('orders', { events: { paid: Order, cancelled: Order }, key: (order) => order.id })
   * ```
   */
  topic<const E extends Events>(name: string, definition: TopicDefinition<E>): Topic<Tx, E>
  /**
   * Defines a durable function that either completes, or compensates its completed steps in reverse order.
   *
   * `code` must use `s` for every side effect and for anything that is not deterministic. After a crash or a
   * long wait it runs again from the start, and finished calls return their stored results.
   *
   * @throws CONFIG_INVALID if the name or an option is invalid
   * @see Garcia-Molina and Salem, "Sagas" (1987)
   * @example
   * ```ts
   * const checkout = hf.saga('checkout', async (s, order: Order) => {
   *   await s.transaction('reserve', (tx) => reserve(tx, order), { compensate: (tx) => release(tx, order) })
   *   await s.step('charge', ({ idempotencyKey }) => charge(order, idempotencyKey), { compensate: () => refund(order) })
   * })
   * ```
   */
  saga<Input = undefined, Output = void, Given = Input, Signals extends SignalSchemas = SignalSchemas>(
    name: string,
    code: (s: SagaContext<Tx, NoInfer<Signals>>, input: Input) => Promise<Output>,
    options?: SagaOptions<Input, Given, Signals>,
  ): SagaDefinition<Tx, NoInfer<Given>, Stored<Output>, NoInfer<Signals>>
  /**
   * Defines a background job. Start it in your own transaction, and it runs if and only if that transaction commits.
   *
   * `work` runs at least once: again after an error or a crash, always with the same `idempotencyKey`. Write to your database
   * with the `transaction` of its context, which commits once.
   *
   * If an attempt times out but keeps running, its retry can overlap it. Pass the context's `signal` to your calls, so that they end.
   *
   * @throws CONFIG_INVALID if the name or an option is invalid
   * @see Leach, "Transactionally Staged Job Drains in Postgres" (2017)
   * @example
   * ```ts
   * const sendReceipt = hf.job('send-receipt', (order: Order) => mail(order), { concurrency: 20 })
   * await hf.transaction((tx) => sendReceipt.start(tx, order))
   * ```
   */
  job<Input = undefined, Output = void, Given = Input>(
    name: string,
    work: (input: Input, context: JobContext<Tx>) => Output | PromiseLike<Output>,
    options?: JobOptions<Input, Tx, Given>,
  ): JobDefinition<Tx, NoInfer<Given>, Stored<Output>>
  /**
   * Defines a schedule. At each tick, `work` commits exactly once, however many workers run it. Runs do
   * not overlap: after a long run, a pause or an outage, only the latest missed tick runs. A changed expression
   * begins when it is deployed. `work` can also be a definition, such as a job, which receives the tick as its input.
   *
   * `schedule` is a cron expression with five or six fields, or a shortcut such as `@daily`.
   *
   * @throws CONFIG_INVALID if the expression, the time zone or an option is invalid
   * @example
   * ```ts
   * const nightly = hf.cron('report', '0 3 * * *', (tx, tick) => report(tx, tick), { timezone: 'Europe/Berlin' })
   * ```
   */
  cron(name: string, schedule: string, work: CronWork<Tx>, options?: CronOptions): WorkDefinition
  /**
   * Runs `work` in a transaction of your library. Commits if `work` resolves, and rolls back if it rejects.
   *
   * After a serialization failure or a deadlock, `work` runs again, so it must have no other side effects.
   * All attempts together have `timeoutMs` (default 30,000). After that, statements on `tx` fail.
   *
   * @throws TRANSACTION_ABORTED if `work` has caught an SQL error, so that PostgreSQL cannot commit
   * @throws COMMIT_UNKNOWN if the reply to COMMIT was lost
   * @throws CONFIG_INVALID if it is called inside the callback of another transaction
   * @example
   * ```ts
   * await hf.transaction((tx) => orders.publish(tx, 'paid', order), { isolation: 'serializable' })
   * ```
   */
  transaction<T>(work: (tx: Tx) => T | PromiseLike<T>, options?: HoldfastTransactionOptions): Promise<T>
  /**
   * Runs `work` in a transaction, once per `scope` and `idempotencyKey`. A repeated call returns the stored result
   * without running `work`. A concurrent call waits for the first one.
   *
   * The key, the writes and the result commit together. If `work` throws, nothing is stored, and the key can
   * be used again. The first call also returns the result as it was stored: see `Stored`. Workers delete keys
   * after 7 days, or after the option `once.retentionMs`.
   *
   * @throws DATA_ERASED if an operator has erased the stored result. `work` has not run again.
   * @throws IDEMPOTENCY_KEY_REUSED if the key was used with another `input`. `work` has not run.
   * @throws COMMIT_UNKNOWN if the reply to COMMIT was lost. Repeat the call with the same key.
   * @throws CONFIG_INVALID if it is called inside the callback of another transaction
   * @see Leach, "Implementing Stripe-like idempotency keys in Postgres" (2017)
   * @example
   * ```ts
   * const order = await hf.once({ scope: user.id, idempotencyKey: key, input }, (tx) => createOrder(tx, input))
   * ```
   */
  once<T>(
    request: OnceRequest,
    work: (tx: Tx) => T | PromiseLike<T>,
    options?: OnceSettings,
  ): Promise<Stored<T>>
  /**
   * Returns a worker for these definitions: jobs, consumers, schedules and all other background work. It also relays published
   * events, and deletes old records. Nothing runs before `start` or `drain`. Any number of processes can run the same
   * list.
   *
   * @throws CONFIG_INVALID if a definition is listed twice, or belongs to another `holdfast()`
   * @example
   * ```ts
   * await hf.worker([sendReceipt, tickets, nightly]).start()
   * ```
   */
  worker(definitions: readonly WorkDefinition[], options?: WorkerOptions): Worker
  /**
   * Creates or upgrades Holdfast's schema and tables. It has no time limit. If a table is locked, it waits about
   * a second, lets the writers pass, and retries.
   *
   * Many processes can call it concurrently.
   * The first migration grants nothing to other roles, even under default privileges. For your
   * own migration tool, use `migrationSql` from `holdfast/admin`.
   *
   * @throws SCHEMA_VERSION_MISMATCH if the tables are too new for this version
   * @example
   * ```ts
   * await hf.migrate()
   * ```
   */
  migrate(): Promise<void>
  /**
   * Stops this object's workers and servers, and closes the broker and the connections that Holdfast opened.
   * Your library and its pool stay open. All workers stop claiming at once, and work in flight gets 25 s to finish.
   * For another limit, call `worker.stop` first.
   *
   * @example
   * ```ts
   * process.once('SIGTERM', () => hf.close())
   * ```
   */
  close(): Promise<void>
}

/** The type of `tx`, for functions that take it as a parameter: `(tx: TxOf<typeof hf>) => …`. */
export type TxOf<H> = H extends Holdfast<infer Tx> ? Tx : never

const TransactionSchema = v.object({
  ...transactionEntries,
  readOnly: v.optional(flag),
} satisfies EntriesOf<HoldfastTransactionOptions>)

/** Each `holdfast` function extends this schema with its own options. */
export const HoldfastOptions = v.object({
  schema: v.optional(storedName(63)),
  once: v.optional(OnceOptions, {}),
  broker: v.optional(
    valueThat<NonNullable<HoldfastOptions['broker']>>(
      'a function that returns the broker, such as () => kafkaBroker(…)',
      (broker) => typeof broker === 'function',
    ),
  ),
  brokers: v.optional(
    valueThat<NonNullable<HoldfastOptions['brokers']>>(
      'an object such as { kafka: () => kafkaBroker(…) }, with names of letters, digits, - and _ other than default and replica',
      (brokers) =>
        isObject('brokers', brokers) === true &&
        Object.entries(brokers as object).every(
          ([name, open]) => /^(?!default$|replica$)[\w-]{1,100}$/.test(name) && typeof open === 'function',
        ),
    ),
    {},
  ),
  prepare: v.optional(flag),
  log: logOption,
  context: v.optional(objectWith<ContextCarrier>('an object with capture and restore', 'capture', 'restore')),
} satisfies EntriesOf<HoldfastOptions>)

/**
 * Resolves the options of a `holdfast` function. `refusals` has the reason for each option that this database or
 * library cannot use, so that no error lists such an option as known.
 */
export function resolveHoldfastOptions<Schema extends v.ObjectSchema<v.ObjectEntries, undefined>>(
  subject: string,
  schema: Schema,
  given: unknown = {},
  refusals: Readonly<Record<string, string | false>> = {},
): v.InferOutput<Schema> {
  checkArguments(subject, isObject('options', given))
  const [usable, entries] = [{ ...(given as Record<string, unknown>) }, { ...schema.entries }]
  for (const [name, reason] of Object.entries(refusals)) {
    if (reason === false) continue
    checkArguments(subject, usable[name] === undefined || reason)
    delete usable[name]
    delete entries[name]
  }
  return resolveOptions(subject, v.object(entries), usable)
}

export const NEEDS_SCHEMAS = 'the option schema needs PostgreSQL'

/** `onClose` ends the connections that the caller opened for this object. */
export function assembleHoldfast<Tx>(
  engine: Engine,
  options: v.InferOutput<typeof HoldfastOptions>,
  onClose?: () => Promise<void>,
): Holdfast<Tx> {
  const { log } = options
  const { schema = engine.dialect.name === 'postgres' ? DEFAULT_SCHEMA : undefined } = options
  const store = createStore(engine, { schema, context: options.context, checksSchema: true })
  const internals: Internals = {
    store,
    outbox: new Outbox(store, DEFAULT_OUTBOX, log),
    log,
    openBroker: options.broker,
    brokers: new Map(
      Object.entries(options.brokers).map(([name, openBroker]) => [
        name,
        { outbox: new Outbox(store, name, log), openBroker },
      ]),
    ),
    onceRetentionMs: options.once.retentionMs,
    workers: new Set(),
    startedWork: new Map(),
    closers: new Set(),
    requireBackground() {},
  }
  return {
    [INTERNALS]: internals,
    topic: (name, definition) => defineTopic(internals, name, definition),
    saga: (name, code, given) => defineSaga(internals, name, code, given),
    job: (name, work, given) => defineJob(internals, name, work, given),
    cron: (name, schedule, work, given) => defineCron(internals, name, schedule, work, given),
    async transaction(work, given) {
      checkArguments('hf.transaction', isFunction('the work', work))
      const settings =
        given === undefined ? undefined : resolveOptions('hf.transaction', TransactionSchema, given)
      refuseNesting('hf.transaction', store)
      const committed = store.transaction(
        (open) => callApplication([open], () => work(applicationTx<Tx>(open))),
        {
          ...settings,
          mayLackTables: true,
          application: true,
        },
      )
      return reportToAttempt(store, committed)
    },
    once: (request, work, given) => reportToAttempt(store, once(internals, request, work, given)) as never,
    worker: (definitions, given) => createWorker(internals, definitions, given),
    async migrate() {
      await migrate(store, migrations, ({ state, ...fields }) => {
        if (state === 'blocked')
          log.warn('another session holds a lock that the migration needs; retrying', fields)
        else log[state === 'started' ? 'debug' : 'info']('migrating', fields)
      })
      await requireSchema(store)
    },
    async close() {
      await closeAll(internals)
      await onClose?.()
    },
  }
}
