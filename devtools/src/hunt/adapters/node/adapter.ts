import type { Socket } from 'node:net'
import type { AdapterSettings } from '../../model.ts'
import type { Note } from '../../proxy/session.ts'
import type { AdapterChannel } from '../../record/channel.ts'

// biome-ignore lint/suspicious/noExplicitAny: the adapter wraps methods with many different signatures
export type Any = any

/** The state of the *adapter*: the code that the hunt loads into each Node process of the application. */
export interface Adapter {
  readonly settings: AdapterSettings
  readonly channel: AdapterChannel
  /** The methods that the `holdfast` process may call. */
  readonly handlers: Record<string, (argument: never) => unknown>
  /** Returns what the proxy should know about the statement that is being sent. */
  note(socket: Socket): Note | undefined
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
