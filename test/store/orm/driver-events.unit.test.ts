/** An 'error' event without a listener ends the process. */

import { EventEmitter } from 'node:events'
import pg from 'pg'
import { expect, it, vi } from 'vitest'
import { postgres } from '#support/store-engines'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { toLog } from '../../../src/core/diagnostics/log.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { type ListenClient, NotificationListener } from '../../../src/store/listener.ts'
import { ManualClock } from '../../primitives/worker/manual-clock.ts'

it('a pool error does not crash the process after the application has removed its own error listener', () => {
  const pool = new pg.Pool().once('error', () => {})
  postgres(pool)
  pool.emit('error', new Error('first restart'))
  expect(() => pool.emit('error', new Error('second restart'))).not.toThrow()
})

it('an error on a LISTEN connection that opened too late does not crash the process', async () => {
  const clock = new ManualClock()
  const opening = deferred<ListenClient>()
  const listener = new NotificationListener({
    clock,
    open: () => opening.promise,
    listen: '',
    onNotification: () => {},
  })
  listener.start()
  await listener.stop()
  const client = Object.assign(new EventEmitter(), { query: async () => {}, end: async () => {} })
  opening.resolve(client)
  await clock.pass(0)
  expect(() => client.emit('error', new Error('restart'))).not.toThrow()
})

it('warns once if the listening connection of locks cannot be opened', async () => {
  const clock = new ManualClock()
  const write = vi.fn()
  const engine = storeLocks(
    postgres(new pg.Pool(), { clock }),
    () => Promise.reject(new Error('wrong password')),
    toLog({ warn: write, error: write }),
  )
  engine.watch({ name: 'a', holder: 'b', mode: 'exclusive', limit: 1, ttlMs: 1_000 }, () => {})
  await clock.pass(20_000)
  await engine.close()
  expect(write).toHaveBeenCalledOnce()
})
