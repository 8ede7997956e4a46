import { EventEmitter } from 'node:events'
import { checkArguments, isName } from '../core/arguments.ts'

export const OPERATION = Symbol.for('holdfast.hunt.operation')

/** Holds the agent's hook. The sandboxes of test runners have their own globals, but share Node's classes. */
export const hooks = EventEmitter as { [OPERATION]?: (name: string, run: () => unknown) => Promise<unknown> }

export const hunt = {
  /**
   * Calls `run` and resolves with its result. Under `holdfast hunt`, the call is recorded like an HTTP request, and `run` is
   * called many more times. Within a request or another operation, the call is part of the outer one.
   */
  async operation<T>(name: string, run: () => T): Promise<Awaited<T>> {
    checkArguments(
      'hunt.operation',
      isName('name', name),
      typeof run === 'function' || 'run must be a function',
    )
    const hook = hooks[OPERATION]
    return (await (hook === undefined ? run() : hook(name, run))) as Awaited<T>
  },
}
