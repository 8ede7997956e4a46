/**
 * Handlers use the application's providers, so they must start after all providers and stop before them.
 *
 * - `onModuleInit` adds the consumers. Invalid options make the startup fail here.
 * - `onApplicationBootstrap` starts the outbox without waiting for it. Requests can publish even while the
 *   broker is down.
 * - `onModuleDestroy` stops the outbox. It is the first shutdown phase, when many providers disconnect.
 * - `onApplicationShutdown` calls `onShutdown`. Until then, requests in flight need the store to publish.
 *
 * Within a phase, NestJS orders modules by their distance from the root module. A global module would start
 * first and stop last, so this module overrides its distance.
 */
import { type DynamicModule, Logger } from '@nestjs/common'
import { ModulesContainer } from '@nestjs/core'
import { checkArguments } from '../../core/validation/arguments.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { managedOutbox } from '../../messaging/managed-outbox.ts'
import { addConsumers } from './add-consumers.ts'
import { HoldfastHealthIndicator } from './health-indicator.ts'
import {
  AsyncOptions,
  type HoldfastModuleAsyncOptions,
  type HoldfastModuleOptions,
  ModuleOptions,
} from './module-options.ts'
import { HoldfastOutbox, HoldfastStore } from './tokens.ts'

const OPTIONS = Symbol('HoldfastModuleOptions')
const LIFECYCLE = Symbol('HoldfastLifecycle')

/** Provides `HoldfastOutbox`, `HoldfastStore` and `HoldfastHealthIndicator` globally. Import it once. */
// biome-ignore lint/complexity/noStaticOnlyClass: a module of NestJS is a class
export class HoldfastModule {
  static forRoot(options: HoldfastModuleOptions): DynamicModule {
    return HoldfastModule.forRootAsync({ useFactory: () => options })
  }

  static forRootAsync(options: HoldfastModuleAsyncOptions): DynamicModule {
    const { imports, inject, useFactory } = resolveOptions(
      'HoldfastModule.forRootAsync',
      AsyncOptions,
      options,
    )
    return {
      module: HoldfastModule,
      global: true,
      imports,
      providers: [
        { provide: OPTIONS, inject, useFactory },
        { provide: LIFECYCLE, inject: [OPTIONS, ModulesContainer], useFactory: createLifecycle },
        { provide: HoldfastStore, inject: [LIFECYCLE], useFactory: ({ store }: Lifecycle) => store },
        { provide: HoldfastOutbox, inject: [LIFECYCLE], useFactory: ({ outbox }: Lifecycle) => outbox },
        {
          provide: HoldfastHealthIndicator,
          inject: [LIFECYCLE],
          useFactory: ({ outbox }: Lifecycle) => new HoldfastHealthIndicator(outbox),
        },
      ],
      exports: [HoldfastStore, HoldfastOutbox, HoldfastHealthIndicator],
    }
  }
}

type Lifecycle = ReturnType<typeof createLifecycle>

function createLifecycle(given: HoldfastModuleOptions, modules: ModulesContainer) {
  const resolved = resolveOptions('HoldfastModule', ModuleOptions, given)
  const own = [...modules.values()].filter(({ metatype }) => metatype === HoldfastModule)
  checkArguments('HoldfastModule', own.length === 1 || 'import it once, in the root module')
  for (const module of own) module.distance = -1

  const { store, consumers, onShutdown, autostart: _autostart, drainTimeoutMs: _drainMs, ...ofOutbox } = given
  const outbox = managedOutbox(store, { ...ofOutbox, log: given.log ?? new Logger('Holdfast') })
  return {
    store,
    outbox,
    onModuleInit: () => addConsumers(outbox, modules, consumers),
    onApplicationBootstrap(): void {
      if (resolved.autostart) void outbox.start()
    },
    onModuleDestroy: () => outbox.stop({ drainTimeoutMs: resolved.drainTimeoutMs }),
    onApplicationShutdown: () => onShutdown?.(),
  }
}
