import * as v from 'valibot'
import { checkArguments, hasMethods, isFunction, isName, isObject } from '../core/arguments.ts'
import { HoldfastError } from '../core/errors.ts'
import {
  ageMs,
  count,
  type EntriesOf,
  functionOf,
  resolveOptions,
  valueThat,
} from '../core/option-schemas.ts'
import type { StandardSchemaV1 } from '../core/standard-schema.ts'
import { isStore } from '../store/arguments.ts'
import { stepsIn } from '../store/call-in.ts'
import { wait } from '../store/steps.ts'
import type { Store } from '../store/store.ts'
import type { AnyTransaction, SyncTransaction } from '../store/transaction.ts'
import type { SagaContext } from './context.ts'
import { type SagaHandle, sagaHandle } from './handle.ts'
import { prepareStart, type StartOptions, startAlone, startSteps, startSync } from './start.ts'
import { standardSchema } from './value.ts'

export interface SagaOptions<Input> {
  /** A saga that is not past its pivot after so long is undone. Default: none. */
  readonly timeoutMs?: number
  /** Checked when the saga is started. */
  readonly schema?: StandardSchemaV1<unknown, Input>
  /** How many of these run at a time, in all processes together. */
  readonly concurrency?: number
  /** What `concurrencyPerKey` and `rate` are counted by; without it, for all of these sagas together. */
  readonly key?: (input: Input) => string
  readonly concurrencyPerKey?: number
  /** So many are begun in each window of `perMs`, for each key. */
  readonly rate?: { readonly limit: number; readonly perMs: number }
}

const places = count(1, 1_000_000)
const perMs = valueThat<number>(
  'a number of milliseconds, 1 or more',
  (ms) => Number.isFinite(ms) && (ms as number) >= 1,
)

const Options = v.object({
  timeoutMs: v.optional(ageMs),
  schema: v.optional(standardSchema),
  concurrency: v.optional(places),
  key: v.optional(functionOf<(input: never) => string>()),
  concurrencyPerKey: v.optional(places),
  rate: v.optional(v.object({ limit: places, perMs }, 'must be { limit, perMs }')),
} satisfies EntriesOf<SagaOptions<unknown>>)

interface ResolvedSagaOptions {
  readonly timeoutMs: number | undefined
  readonly schema: StandardSchemaV1<unknown, unknown> | undefined
  readonly concurrency: number | undefined
  readonly key: ((input: never) => string) | undefined
  readonly concurrencyPerKey: number | undefined
  readonly rate: { readonly limit: number; readonly perMs: number } | undefined
}

/** A durable function: a name, its code, and how it is started. */
export interface Saga<Input, Output> {
  readonly name: string
  readonly options: ResolvedSagaOptions
  /** True when something bounds how many run, so that each has to be admitted. */
  readonly isLimited: boolean
  readonly code: (s: SagaContext, input: Input) => Promise<Output>

  /**
   * Starts the saga: in the caller's transaction, so that it exists if and only if that commits, or, given a store, in
   * one of its own.
   *
   * Guarantee: idempotent by `id`. A saga that exists is left as it is; another saga or another input under that id is
   * refused. The input must be what JSON holds: plain objects, arrays, strings, finite numbers, booleans, null, and
   * `undefined` as a whole; no bigint, no Date, no class instance, nothing that contains itself, at most 1 MiB.
   * @throws PAYLOAD_INVALID, CONFIG_INVALID before anything was written; SAGA_ID_TAKEN
   */
  start(target: AnyTransaction | Store, input: Input, options?: StartOptions): Promise<SagaHandle<Output>>
  /**
   * `start` in a synchronous SQLite transaction, at once: the saga exists when that commits.
   * @throws CONFIG_INVALID for a schema that checks asynchronously
   */
  startSync(tx: SyncTransaction, input: Input, options?: StartOptions): SagaHandle<Output>
  /** Starts the saga and awaits its end. */
  run(store: Store, input: Input, options?: StartOptions): Promise<Output>
  /** The handle of a saga that was started, here or elsewhere. */
  get(store: Store, id: string): SagaHandle<Output>
}

/**
 * Defines a saga. Its code is a plain async function, which must do everything that has an effect, or that differs from
 * one run to the next, through `s`: it is run again from its start after a crash or a long wait, and then finds what it
 * did before in the journal.
 * @throws CONFIG_INVALID with every problem of the options
 */
export function saga<Input = undefined, Output = void>(
  name: string,
  code: (s: SagaContext, input: Input) => Promise<Output>,
  given: SagaOptions<Input> = {},
): Saga<Input, Output> {
  const options = resolveSagaOptions(name, code, given as SagaOptions<unknown>)
  const { concurrency, concurrencyPerKey, rate } = options
  const subject = `start of saga "${name}"`
  const definition: Saga<Input, Output> = {
    name,
    options,
    isLimited: concurrency !== undefined || concurrencyPerKey !== undefined || rate !== undefined,
    code,
    start(target, input, startOptions = {}) {
      if (isStore(target) === true) return startOn(target as Store, input, startOptions)
      return stepsIn(target as AnyTransaction, { subject, store: 'database' }, function* (tx) {
        const row = yield* wait(prepare(input, startOptions))
        yield* startSteps(tx, row)
        return sagaHandle<Output>(tx.store, row.id)
      })
    },
    startSync(tx, input, startOptions = {}) {
      checkArguments(
        `startSync of saga "${name}"`,
        hasMethods('tx', tx, 'the transaction that store.joinSync gives', 'querySync'),
        isObject('options', startOptions),
      )
      const row = prepareStart(definition as Saga<unknown, unknown>, input, startOptions)
      if (row instanceof Promise) {
        row.catch(() => {})
        throw new HoldfastError('CONFIG_INVALID', {
          subject: `startSync of saga "${name}"`,
          problems: ['the schema of the input checks asynchronously; use start'],
        })
      }
      startSync(tx, row)
      return sagaHandle<Output>(tx.store, row.id)
    },
    async run(store, input, startOptions) {
      checkArguments(`run of saga "${name}"`, isStore(store))
      const handle = await definition.start(store, input, startOptions)
      return handle.result()
    },
    get: (store, id) => sagaHandle<Output>(store, id),
  }
  return Object.freeze(definition)

  function prepare(input: Input, startOptions: StartOptions) {
    checkArguments(subject, isObject('options', startOptions))
    return prepareStart(definition as Saga<unknown, unknown>, input, startOptions)
  }

  async function startOn(
    store: Store,
    input: Input,
    startOptions: StartOptions,
  ): Promise<SagaHandle<Output>> {
    const row = await prepare(input, startOptions)
    await startAlone(store, row)
    return sagaHandle<Output>(store, row.id)
  }
}

function resolveSagaOptions(name: string, code: unknown, given: SagaOptions<unknown>): ResolvedSagaOptions {
  checkArguments(
    'saga',
    isName('the name', name, 150),
    isFunction('the code', code),
    isObject('options', given),
  )
  const { timeoutMs, schema, concurrency, key, concurrencyPerKey, rate } = resolveOptions(
    `saga "${name}"`,
    Options,
    given,
  )
  return { timeoutMs, schema, concurrency, key, concurrencyPerKey, rate }
}
