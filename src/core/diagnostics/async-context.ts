/**
 * Decides which AsyncLocalStorage values a callback of the application sees.
 *
 * Background work would otherwise inherit the context that happened to start it: the first request of the
 * process, or the request that started a work item while the worker had a free slot. So every callback begins
 * in an empty context, and only the value that `capture` returned travels with a message or a work item.
 */
import { AsyncResource } from 'node:async_hooks'

/** Runs `run` without the values of any AsyncLocalStorage. */
export function inEmptyContext<T>(run: () => T): T {
  // Each call gets its own resource, because `enterWith` writes to the current one.
  return EMPTY.runInAsyncScope(() => new AsyncResource('holdfast')).runInAsyncScope(run)
}

const EMPTY = emptyResource()

/**
 * A resource keeps the context in which it was created. That context is empty unless this module is first
 * loaded during a request. Node has no public way to leave all contexts, so this function also clears the
 * properties in which Node keeps them, with or without `--no-async-context-frame`.
 */
function emptyResource(): AsyncResource {
  const resource = new AsyncResource('holdfast')
  for (const key of Object.getOwnPropertySymbols(resource)) {
    if (key.description === 'kResourceStore' || key.description === 'context_frame')
      Reflect.set(resource, key, undefined)
  }
  return resource
}
