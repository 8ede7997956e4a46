/** Sagas and runners on a bare store, for tests that define a saga before its store or need the runner's state. */

import { INTERNALS, type Internals, WORK } from '../../src/api/internals.ts'
import { defineSaga, type SagaOptions } from '../../src/api/saga.ts'
import { type Logger, toLog } from '../../src/core/diagnostics/log.ts'
import { resolveOptions } from '../../src/core/validation/option-schemas.ts'
import type { AnyTransaction, Store, Transaction } from '../../src/store/store.ts'
import type { ResolvedDefinition, SagaContext, StartOptions } from '../../src/work/definition/definition.ts'
import type { SagaHandle } from '../../src/work/definition/handles.ts'
import { WorkRunner } from '../../src/work/runner/runner.ts'
import {
  type ResolvedRunner,
  type WorkRunnerOptions,
  WorkRunnerSchema,
} from '../../src/work/runner/runner-options.ts'

export interface Saga<Input, Output> extends ResolvedDefinition {
  start(target: AnyTransaction | Store, input: Input, options?: StartOptions): Promise<SagaHandle<Output>>
  run(store: Store, input: Input, options?: StartOptions): Promise<Output>
  get(store: Store, id: string): SagaHandle<Output>
}

/** Like `hf.saga`, but each method takes the store. */
export function saga<Input = undefined, Output = void>(
  name: string,
  code: (s: SagaContext, input: Input) => Promise<Output>,
  options?: SagaOptions<Input>,
): Saga<Input, Output> {
  const on = (store?: Store) => defineSaga({ store } as Internals, name, code as never, options)
  const engine = on()[WORK].definition as ResolvedDefinition
  return {
    ...engine,
    [WORK]: { definition: engine },
    start(target, input, given) {
      const isStore = 'dialect' in target
      const definition = on(isStore ? (target as Store) : (target as Transaction).store)
      return definition.start(isStore ? { [INTERNALS]: definition[WORK].owner } : target, input, given)
    },
    run: (store, input, given) => on(store).run(input, given),
    get: (store, id) => on(store).get(id),
  } as Saga<Input, Output>
}

export interface RunnerOptions
  extends WorkRunnerOptions,
    Pick<ResolvedRunner, 'owner' | 'ttlMs'>,
    Partial<Pick<ResolvedRunner, 'schedules'>> {
  readonly sagas: ResolvedRunner['definitions']
  readonly log?: Logger | undefined
}

/** Starts a runner with the defaults of `hf.worker`, unless `isStarted` is false. */
export function sagaRunner(store: Store, options: RunnerOptions, isStarted = true): WorkRunner {
  const { sagas, schedules = [], owner, ttlMs, log, ...tuning } = options
  const resolved = resolveOptions('sagas', WorkRunnerSchema, tuning)
  const runner = new WorkRunner(store, {
    ...resolved,
    definitions: sagas,
    schedules,
    owner,
    ttlMs,
    log: toLog(log),
  })
  if (isStarted) runner.start()
  return runner
}
