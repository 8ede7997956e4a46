import { applicationTx } from '../store/orm/application-tx.ts'
import { callIn } from '../store/orm/call-in.ts'
import type { AnyTransaction } from '../store/store.ts'
import type { AttemptContext } from '../workflows/saga/attempts/single-attempt.ts'
import type { AnySaga, SagaContext, StartOptions } from '../workflows/saga/definition.ts'
import type { SagaHandle } from '../workflows/saga/handle.ts'
import { type SagaOptions, saga } from '../workflows/saga/saga.ts'
import { type Internals, WORK, type WorkDefinition } from './internals.ts'

export interface SagaSteps<Tx> extends Omit<SagaContext, 'transaction'> {
  transaction<Result>(
    name: string,
    work: (tx: Tx, context: AttemptContext) => Result | PromiseLike<Result>,
  ): Promise<Result>
}

export interface SagaDefinition<Tx, Input, Output> extends WorkDefinition {
  start(tx: Tx, input: Input, options?: StartOptions): Promise<SagaHandle<Output>>
  get(id: string): SagaHandle<Output>
}

export function defineSaga<Tx, Input, Output>(
  owner: Internals,
  name: string,
  code: (s: SagaSteps<Tx>, input: Input) => Promise<Output>,
  options?: SagaOptions<Input>,
): SagaDefinition<Tx, Input, Output> {
  const { store } = owner
  const inner = saga<Input, Output>(
    name,
    (s, input) =>
      code(
        {
          ...s,
          transaction: (step, work) =>
            s.transaction(step, store, async (open, context) => work(applicationTx<Tx>(open), context)),
        },
        input,
      ),
    options,
  )
  return {
    [WORK]: { owner, saga: inner },
    start: (tx, input, given) =>
      callIn(tx as AnyTransaction, { subject: 'saga.start', store }, (open) =>
        inner.start(open, input, given),
      ),
    get: (id) => inner.get(store, id),
  }
}

export interface CronOptions {
  readonly timezone?: string
}

export function defineCron<Tx>(
  owner: Internals,
  name: string,
  cron: string,
  work: (tx: Tx, tick: Date) => unknown,
  options?: CronOptions,
): WorkDefinition {
  const job = defineSaga<Tx, string, void>(owner, name, (s, tick) =>
    s.transaction('run', async (tx) => void (await work(tx, new Date(tick)))),
  )[WORK].saga as AnySaga
  return {
    [WORK]: {
      owner,
      saga: job,
      recurring: { ...options, name, cron, saga: job, input: (tick) => tick.toISOString() },
    },
  }
}
