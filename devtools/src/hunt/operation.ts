import { EventEmitter } from 'node:events'
import { checkArguments, isName } from 'holdfast/internal'

export const OPERATION = Symbol.for('holdfast.hunt.operation')

/**
 * While a hunt runs, its adapter in this process stores a function here that records or repeats each operation. The
 * function is kept on `EventEmitter`, because test runners give each sandbox its own global variables.
 */
export const hooks = EventEmitter as { [OPERATION]?: (name: string, run: () => unknown) => Promise<unknown> }

/**
 * Marks work without HTTP, such as a job, so that `holdfast hunt` records it.
 * @example
 * ```ts
 * await hunt.operation('settle invoice', () => closeInvoice(42))
 * ```
 */
export const hunt = {
  /**
   * Calls `run` and resolves with its result. Under `holdfast hunt`, the call is recorded like an HTTP
   * request, and the search calls `run` many more times. A call inside a request or another operation is
   * recorded as part of that request or operation.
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
