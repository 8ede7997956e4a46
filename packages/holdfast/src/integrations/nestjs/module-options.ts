import type { FactoryProvider, ModuleMetadata } from '@nestjs/common'
import * as v from 'valibot'
import { isObject } from '../../core/validation/arguments.ts'
import {
  durationMs,
  type EntriesOf,
  flag,
  functionOf,
  objectWith,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import { type ManagedOutboxOptions, managedEntries } from '../../messaging/managed-outbox.ts'
import type { Store } from '../../store/index.ts'
import type { ConsumerTuning } from './consume.ts'

/** Extends the options of `managedOutbox`. `log` defaults to the NestJS logger. */
export interface HoldfastModuleOptions extends ManagedOutboxOptions {
  readonly store: Store
  /**
   * Defaults for every `@Consume`. Use this if an option, such as `transaction`, needs dependency injection.
   */
  readonly consumers?: ConsumerTuning | undefined
  /** If false, the relay and consumers wait for `outbox.start()`. Publishing still works. Default true. */
  readonly autostart?: boolean | undefined
  /** How long the shutdown waits for the relay and for each consumer to finish their work. Default 5,000. */
  readonly drainTimeoutMs?: number | undefined
  /** Use this callback to close the store and the broker. It runs after the HTTP server has closed. */
  readonly onShutdown?: (() => unknown) | undefined
}

export interface HoldfastModuleAsyncOptions {
  readonly imports?: ModuleMetadata['imports']
  readonly inject?: FactoryProvider['inject']
  readonly useFactory: FactoryProvider<HoldfastModuleOptions>['useFactory']
}

export const ModuleOptions = v.object({
  ...managedEntries,
  store: objectWith<Store>('a store', 'transaction', 'table'),
  consumers: v.optional(
    valueThat<ConsumerTuning>('an object', (value) => isObject('consumers', value) === true),
  ),
  autostart: v.optional(flag, true),
  drainTimeoutMs: v.optional(durationMs({ min: 0 }), 5_000),
  onShutdown: v.optional(functionOf<() => unknown>()),
} satisfies EntriesOf<HoldfastModuleOptions>)

export const AsyncOptions = v.object({
  imports: v.optional(valueThat<NonNullable<ModuleMetadata['imports']>>('an array', Array.isArray), []),
  inject: v.optional(valueThat<NonNullable<FactoryProvider['inject']>>('an array', Array.isArray), []),
  useFactory: functionOf<HoldfastModuleAsyncOptions['useFactory']>(),
} satisfies EntriesOf<HoldfastModuleAsyncOptions>)
