/** NestJS does not tell its providers that the application has called `enableShutdownHooks`, so that method is wrapped. */
import { ModulesContainer, NestApplicationContext } from '@nestjs/core'

let listeners: WeakMap<ModulesContainer, () => void> | undefined

/** Calls `listener` whenever the application that has these modules enables its shutdown hooks. */
export function onShutdownHooks(modules: ModulesContainer, listener: () => void): void {
  if (listeners === undefined) wrapMethod()
  listeners ??= new WeakMap()
  listeners.set(modules, listener)
}

function wrapMethod(): void {
  const { prototype } = NestApplicationContext
  const enable = prototype.enableShutdownHooks
  prototype.enableShutdownHooks = function (this: NestApplicationContext, ...given) {
    const application = enable.apply(this, given)
    listeners?.get(this.get(ModulesContainer))?.()
    return application
  }
}
