import type { ModulesContainer } from '@nestjs/core'
import { checkArguments } from '../../core/validation/arguments.ts'
import type { ManagedOutbox } from '../../messaging/managed-outbox.ts'
import { type ConsumerTuning, declarationsOf } from './consume.ts'

/**
 * Adds a consumer for each method of the application that has `@Consume`.
 * @throws CONFIG_INVALID
 */
export function addConsumers(
  outbox: ManagedOutbox,
  modules: ModulesContainer,
  defaults: ConsumerTuning | undefined,
): void {
  const wrappers = [...modules.values()].flatMap((module) => [
    ...module.providers.values(),
    ...module.controllers.values(),
  ])
  const seen = new Set<unknown>() // `useExisting` lists one instance twice
  for (const wrapper of wrappers) {
    if (seen.has(wrapper.instance)) continue
    seen.add(wrapper.instance)
    const instance = wrapper.instance as object
    for (const { name, method, options } of declarationsOf(instance)) {
      // If a provider is not a singleton, `instance` is a placeholder whose constructor has not run.
      checkArguments(
        `@Consume on ${instance.constructor.name}.${String(method)}`,
        (wrapper.isDependencyTreeStatic() && !wrapper.isTransient) ||
          'the class must be a singleton and must not depend on a request-scoped provider',
      )
      const handler = (...args: unknown[]): Promise<unknown> =>
        Reflect.apply(Reflect.get(instance, method), instance, args)
      const { batch, ...others } = options
      const work = batch === undefined ? { handler } : { batch, batchHandler: handler }
      outbox.consumer(name, { ...defaults, ...others, ...work })
    }
  }
}
