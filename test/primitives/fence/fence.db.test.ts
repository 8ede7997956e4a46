/** Tests fencing in TypeScript, in SQL and over HTTP, on both stores. */

import express from 'express'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { fence, locksOn } from '#support/on-store'
import { inThisRun } from '#support/stores'
import type { ExclusiveLock } from '../../../src/concurrency/lock/held-lock.ts'
import type { Locks } from '../../../src/concurrency/lock/locks.ts'
import { isHoldfastError } from '../../../src/core/errors/errors.ts'
import type { FencedLock } from '../../../src/primitives/fence/fence.ts'
import { fencingHeader, readFencingHeader } from '../../../src/primitives/fence/http.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { stores } from '../../messaging/inbox/stores.ts'

describe.each(inThisRun(stores))('fence on $name', ({ open }) => {
  let opened: Awaited<ReturnType<typeof open>>
  let store: Store
  let locks: Locks
  let old: ExclusiveLock
  let next: ExclusiveLock
  beforeEach(async () => {
    opened = await open()
    store = opened.store
    locks = locksOn(store)
    old = await locks.acquire('invoice:42')
    await locks.forceRelease('invoice:42')
    next = await locks.acquire('invoice:42')
  })
  afterEach(async () => {
    await locks.close()
    await opened[Symbol.asyncDispose]()
  })

  const present = (lock: FencedLock) => store.transaction((tx) => fence(tx, lock))
  const codeOf = (promise: Promise<unknown>) =>
    promise.then(
      () => 'fulfilled',
      (error) => error.code,
    )

  it('rejects a holder once its successor has written, and accepts the successor again', async () => {
    // The former holder does not notice that it has lost the lock until its next renewal.
    expect(old.isHeld()).toBe(true)
    expect(await codeOf(present(old))).toBe('fulfilled')
    expect(await codeOf(present(next))).toBe('fulfilled')
    expect(await codeOf(present(old))).toBe('STALE_FENCE')
    expect(await codeOf(present(next))).toBe('fulfilled')
    const rows = await store.query<{ token: string | number }>(sql`select token from ${store.table('fence')}`)
    expect(rows.map((row) => BigInt(row.token))).toEqual([next.token])
  })

  it('rejects an equal token from another holder, which can occur if an engine loses writes', async () => {
    await present(next)
    expect(
      await codeOf(present({ ...next, mode: 'exclusive', name: next.name, token: next.token, holder: 'b' })),
    ).toBe('STALE_FENCE')
  })

  it('treats each lock name as a separate resource', async () => {
    await present(next)
    await using other = await locks.acquire('invoice:43')
    expect(await codeOf(present(other))).toBe('fulfilled')
    expect(await codeOf(present(next))).toBe('fulfilled')
  })

  it('accepts a list of exclusive locks and rejects a shared lock', async () => {
    await using set = await locks.acquire(['b', 'a'])
    await store.transaction((tx) => fence(tx, set.locks))
    await using reader = await locks.acquireShared('c')
    // @ts-expect-error: fence does not accept a shared lock
    expect(await codeOf(store.transaction((tx) => fence(tx, reader)))).toBe('CONFIG_INVALID')
  })

  it.each([
    ['no locks', []],
    ['only null', [null]],
    ['null after a lock', [{ mode: 'exclusive', name: 'a', token: 1n, holder: 'h' }, null]],
  ])('rejects a list with %s', async (_, list) => {
    expect(await codeOf(store.transaction((tx) => fence(tx, list as never)))).toBe('CONFIG_INVALID')
  })

  it('works over HTTP', async () => {
    const app = express()
    app.post('/invoices/:id/close', async (request, response) => {
      try {
        const code = await codeOf(present(readFencingHeader(request.get('fencing-token'))))
        response.status(code === 'fulfilled' ? 200 : 409).end()
      } catch (error) {
        response.status(isHoldfastError(error, 'FENCING_TOKEN_INVALID') ? error.details.status : 500).end()
      }
    })
    const server = app.listen(0, '127.0.0.1')
    await new Promise((resolve) => server.once('listening', resolve))
    const at = `http://127.0.0.1:${(server.address() as { port: number }).port}/invoices`
    const status = async (id: string, headers: Record<string, string>) =>
      (await fetch(`${at}/${id}/close`, { method: 'POST', headers })).status
    try {
      expect(await status('42', fencingHeader(next))).toBe(200)
      expect(await status('42', fencingHeader(old))).toBe(409)
      expect(await status('42', {})).toBe(428)
      for (const bad of [
        'x',
        '-1; name="a"; holder="b"',
        '1',
        '1; name=""; holder="b"',
        '99999999999999999999; name="a"; holder="b"',
      ]) {
        expect(await status('42', { 'fencing-token': bad })).toBe(400)
      }
    } finally {
      server.close()
    }
  })
})

function _stub({ name, token, holder }: FencedLock): FencedLock {
  return { mode: 'exclusive', name, token, holder }
}
