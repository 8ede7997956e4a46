import { AsyncLocalStorage } from 'node:async_hooks'
import { execFileSync } from 'node:child_process'
import { channel, tracingChannel } from 'node:diagnostics_channel'
import { expect, it, onTestFinished } from 'vitest'
import { createOutbox } from '#support/message-engines'
import { campaign, locksOn } from '#support/on-store'
import { freshStore } from '#support/stores'
import type { ChannelCalls } from '../../../src/core/diagnostics/channel-calls.ts'
import { channels } from '../../../src/core/diagnostics/channels.ts'

function on<Name extends keyof ChannelCalls>(
  name: Name,
  listener: (event: string, call: ChannelCalls[Name]) => void,
) {
  for (const event of ['start', 'end', 'asyncStart', 'asyncEnd', 'error'] as const) {
    const subscriber = (call: unknown) => listener(event, call as ChannelCalls[Name])
    tracingChannel(name)[event].subscribe(subscriber)
    onTestFinished(() => void tracingChannel(name)[event].unsubscribe(subscriber))
  }
}

it('keeps synchronous calls synchronous, and always publishes asyncEnd last', async () => {
  const events: string[] = []
  on('holdfast:fence', (event) => events.push(event))
  const trace = <T>(run: () => T) => channels.fence.trace({ resource: 'r', token: 1n, holder: 'h' }, run)
  const fail = () => {
    throw new Error('failed')
  }
  expect(trace(() => 1)).toBe(1)
  expect(events.splice(0)).toEqual(['start', 'end', 'asyncStart', 'asyncEnd'])
  expect(() => trace(fail)).toThrow('failed')
  expect(events.splice(0)).toEqual(['start', 'error', 'end', 'asyncStart', 'asyncEnd'])
  await expect(trace(async () => 1)).resolves.toBe(1)
  expect(events.splice(0)).toEqual(['start', 'end', 'asyncStart', 'asyncEnd'])
  await expect(trace(async () => fail())).rejects.toThrow('failed')
  expect(events.splice(0)).toEqual(['start', 'end', 'error', 'asyncStart', 'asyncEnd'])
})

it('leaves a rejection unhandled only if the caller ignores it', () => {
  const script = `
    import { subscribe } from 'node:diagnostics_channel'
    import { channels } from '${new URL('../../../src/core/diagnostics/channels.ts', import.meta.url)}'
    subscribe('tracing:holdfast:fence:asyncEnd', () => {})
    process.on('unhandledRejection', (reason) => console.log(reason))
    channels.fence.trace({}, () => Promise.reject('ignored'))
    channels.fence.trace({}, () => Promise.reject('caught')).catch(() => {})`
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', script])
  expect(String(output)).toBe('ignored\n')
})

it.each([
  ['stores added headers', { added: 'a' }, { own: 'o', added: 'a' }],
  ['keeps the headers of the message', { own: 'changed' }, { own: 'o' }],
  ['drops added headers that are too large', { added: 'a'.repeat(20_000) }, { own: 'o' }],
])('%s', async (_name, added, stored) => {
  await using db = await freshStore('sqlite')
  on('holdfast:publish', (event, { headers }) => event === 'start' && Object.assign(headers, added))
  const message = { topic: 't', payload: 1, headers: Object.freeze({ own: 'o' }) }
  await db.store.transaction((tx) => createOutbox(db.store).publish(tx, message))
  expect(await db.store.read('select headers from holdfast_outbox')).toEqual([
    { headers: JSON.stringify(stored) },
  ])
})

it('activates a bound AsyncLocalStorage in traced calls and in background callbacks', async () => {
  await using db = await freshStore('sqlite')
  const storage = new AsyncLocalStorage<unknown>()
  for (const name of ['holdfast:context', 'tracing:holdfast:transaction:start']) {
    channel(name).bindStore(storage)
    onTestFinished(() => void channel(name).unbindStore(storage))
  }
  expect(await db.store.transaction(async () => storage.getStore())).toMatchObject({
    dialect: 'sqlite',
    attempts: 1,
  })
  let seen: unknown
  const lead = async () => {
    seen ??= storage.getStore()
  }
  await using locks = locksOn(db.store)
  await using _candidate = storage.run('request', () => campaign(locks, 'e', lead))
  await expect.poll(() => seen).toEqual({ owner: 'application' })
})
