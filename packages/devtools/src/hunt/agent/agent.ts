import type { AgentChannel } from '../channel.ts'
import type { AgentSettings } from '../model.ts'

// biome-ignore lint/suspicious/noExplicitAny: the agent wraps methods with many different signatures
export type Any = any

export interface Agent {
  readonly settings: AgentSettings
  readonly channel: AgentChannel
  /** The methods that the `holdfast` process may call. */
  readonly handlers: Record<string, (argument: never) => unknown>
  /** The folders from which to look for the application's `pg` package. */
  readonly folders: readonly string[]
  script(): string
  isTest(): boolean
}

/** Replaces a method until the process exits. `original` is the old method, with `this` already bound. */
export function wrap(
  holder: Any,
  name: string,
  around: (original: (...args: Any[]) => Any, self: Any, args: Any[]) => unknown,
): void {
  holder[name] = new Proxy(holder[name], {
    apply: (method, self, args) => around((...given) => Reflect.apply(method, self, given), self, args),
  })
}

export function forever(): Promise<never> {
  return new Promise(() => {})
}
