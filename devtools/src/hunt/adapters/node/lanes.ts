/**
 * If both calls of a search run in this process, tells which of them has sent a statement. Each call has a *lane*,
 * which is kept in the asynchronous context. A driver loses that context when it sends from a callback of its socket or
 * its pool, so this file restores it for those callbacks.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { createRequire } from 'node:module'
import type { Socket } from 'node:net'
import type { Lane } from '../../model.ts'
import { type Adapter, type Any, wrap } from './adapter.ts'

export const currentLane = new AsyncLocalStorage<Lane | undefined>()

/** Starts marking each statement with its lane. Call this after the application has loaded its driver. */
export function noteLanes(adapter: Adapter): void {
  const { note } = adapter
  const senders = new WeakMap<Socket, Lane | undefined>()
  adapter.note = (socket) => {
    const lane = currentLane.getStore()
    if (!senders.has(socket))
      wrap(socket, 'emit', (emit, _, args) => currentLane.run(senders.get(socket), emit, ...args))
    senders.set(socket, lane)
    return { ...note(socket), lane }
  }
  for (const [file, loaded] of Object.entries(createRequire(import.meta.url).cache)) {
    if (file.endsWith('/pg-pool/index.js')) sharePools(loaded?.exports.prototype)
  }
}

/**
 * Doubles the size of each `pg` pool, so that two calls have as many connections as two processes would have. Also
 * preserves the caller's asynchronous context in the callback of `connect`.
 */
function sharePools(prototype: Any): void {
  const doubled = new WeakSet<object>()
  wrap(prototype, 'connect', (connect, pool, [callback]) => {
    if (!doubled.has(pool)) pool.options.max *= 2
    doubled.add(pool)
    return connect(callback && AsyncResource.bind(callback))
  })
}
