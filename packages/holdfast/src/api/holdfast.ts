/** The front door: one object that connects Holdfast to the application's database library. */

import { allTables } from '../admin/tables/index.ts'
import { type Logger, toLog } from '../core/diagnostics/log.ts'
import type { Broker } from '../messaging/broker/broker.ts'
import { createOutbox } from '../messaging/outbox/outbox.ts'
import { createStore } from '../store/create-store.ts'
import type { Engine } from '../store/engine/engine.ts'
import { migrate } from '../store/migrations/migration-runner.ts'
import { applicationTx } from '../store/orm/application-tx.ts'
import type { TransactionOptions } from '../store/store.ts'
import type { SagaOptions } from '../workflows/saga/saga.ts'
import { type AnyHoldfast, INTERNALS, type Internals, type WorkDefinition } from './internals.ts'
import { type CronOptions, defineCron, defineSaga, type SagaDefinition, type SagaSteps } from './saga.ts'
import { defineTopic, type Events, type Topic, type TopicDefinition } from './topic.ts'
import { createWorker, type Worker } from './worker.ts'

export interface HoldfastOptions {
  readonly schema?: string | undefined
  readonly broker?: (() => Broker) | undefined
  readonly log?: Logger | undefined
}

export type HoldfastTransactionOptions = Pick<
  TransactionOptions,
  'isolation' | 'readOnly' | 'timeoutMs' | 'retry' | 'signal'
>

export interface Holdfast<Tx> extends AnyHoldfast {
  topic<const E extends Events>(name: string, definition: TopicDefinition<E>): Topic<Tx, E>
  saga<Input = undefined, Output = void>(
    name: string,
    code: (s: SagaSteps<Tx>, input: Input) => Promise<Output>,
    options?: SagaOptions<Input>,
  ): SagaDefinition<Tx, Input, Output>
  cron(
    name: string,
    schedule: string,
    work: (tx: Tx, tick: Date) => unknown,
    options?: CronOptions,
  ): WorkDefinition
  transaction<T>(work: (tx: Tx) => T | PromiseLike<T>, options?: HoldfastTransactionOptions): Promise<T>
  worker(definitions: readonly WorkDefinition[]): Worker
  migrate(): Promise<void>
  close(): Promise<void>
}

/** The type of `tx`, for functions that take it as a parameter: `(tx: TxOf<typeof hf>) => …`. */
export type TxOf<H> = H extends Holdfast<infer Tx> ? Tx : never

/** `onClose` ends the connections that the caller opened for this object. */
export function assembleHoldfast<Tx>(
  engine: Engine,
  options: HoldfastOptions,
  onClose?: () => Promise<void>,
): Holdfast<Tx> {
  const log = toLog(options.log)
  const store = createStore(engine, { schema: options.schema, log })
  const internals: Internals = {
    store,
    outbox: createOutbox(store, { log }),
    log,
    openBroker: options.broker,
    time: { aheadMs: 0 },
    closers: new Set(),
    requireBackground() {},
  }
  return {
    [INTERNALS]: internals,
    topic: (name, definition) => defineTopic(internals, name, definition),
    saga: (name, code, given) => defineSaga(internals, name, code, given),
    cron: (name, schedule, work, given) => defineCron(internals, name, schedule, work, given),
    transaction: (work, given) =>
      store.transaction(async (open) => work(applicationTx<Tx>(open)), { ...given, application: true }),
    worker: (definitions) => createWorker(internals, definitions),
    async migrate() {
      await migrate(store, allTables)
    },
    async close() {
      for (const close of [...internals.closers].reverse()) await close()
      await store.close()
      await onClose?.()
    },
  }
}
