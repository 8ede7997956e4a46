/**
 * Tells which of two calls in this process has sent a statement. The asynchronous context knows, except where a
 * driver sends from a callback of its socket or its pool. Those callbacks get the right context here.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { createRequire } from 'node:module'
import type { Socket } from 'node:net'
import type { Lane } from '../../model.ts'
import { type Adapter, type Any, wrap } from './adapter.ts'

export const currentLane = new AsyncLocalStorage<Lane | undefined>()

/** Call this when the application has loaded its driver. */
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

/** Gives each pool of `pg` as many connections as two processes would have. */
function sharePools(prototype: Any): void {
  const doubled = new WeakSet<object>()
  wrap(prototype, 'connect', (connect, pool, [callback]) => {
    if (!doubled.has(pool)) pool.options.max *= 2
    doubled.add(pool)
    return connect(callback && AsyncResource.bind(callback))
  })
}
