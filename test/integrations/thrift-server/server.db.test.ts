import { expect, it } from 'vitest'
import { casesOf } from '#support/random/cases'
import { fc } from '#support/random/fast-check'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { migrations } from '../../../src/migrations/index.ts'
import {
  acquireLock,
  authenticate,
  health,
  nextIds,
  readWork,
  renewLock,
  signalSaga,
  startWork,
} from '../../../src/primitives/thrift/idl.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { countWork } from '../../work/operator/operate.ts'
import { type Hf, startWorker } from '../../work/stores.ts'
import { clientOf, frameOf, LOGIN, rawSocket, serve } from './served.ts'

const offeredBy = (hf: Hf) => hf.saga('offered', async () => {})
const START = frameOf(startWork, { name: 'offered', id: 'a', inputJson: '{"a":[1,"b"]}' })
/** A timeout that never expires, because it is longer than the timeout of a test. */
const NEVER_MS = 3_000_000
const idsBy = (fill: () => Promise<void>) => ({ fill, next: fill }) as never

it.each([
  [{ token: undefined }, /token is missing.*"unauthenticated"/],
  [{ token: null as never }, /token is missing/],
  [{ token: ['unauthenticated'] }, /token must be/],
  [{ host: '0.0.0.0', token: 'unauthenticated', allowPlaintext: true }, /needs a token/],
  [{ host: '127.example.com' }, /needs TLS/],
  [{ host: '' }, /host must be/],
  [{ token: '' }, /token must be/],
  [{ token: 'hunter2' }, /^(?!.*hunter2).*token must be/s],
  [{ tls: { cert: '', key: '' } }, /PEM/],
])('the Thrift server fails to start with the options %j', async (options, message) => {
  await using db = await freshStore('sqlite', { isMigrated: false })
  await expect(serve(db.store, options)).rejects.toThrow(message)
})

it('runs nothing for a client without the token, and allows one authentication attempt per connection', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { work: [offeredBy(db.hf)] })
  for (const first of [START, frameOf(authenticate, {}), frameOf(authenticate, { token: 'wrong' })])
    expect(await (await rawSocket(server, first, LOGIN, START)).closed).toContain('UNAUTHORIZED')
  expect(await countWork(db.hf)).toBe(0)
})

it('the Thrift server hides sagas that it does not expose, and rejects forged replies and integers that would be rounded', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { work: [offeredBy(db.hf)] })
  const client = await clientOf(server)
  await db.hf.saga('private', async () => {}).start(db.hf, undefined, { id: 'p' })
  expect(await client.call(startWork, { name: 'private', id: 'q' })).toHaveProperty('invalid')
  expect(await client.call(readWork, { id: 'p' })).toHaveProperty('notFound')
  expect(await client.call(signalSaga, { id: 'p', name: 'go' })).toHaveProperty('notFound')
  expect((await client.call(startWork, { name: 'offered', id: 'p' })).conflict?.message).not.toContain(
    'private',
  )
  const start = (inputJson: string) => client.call(startWork, { name: 'offered', id: 'a', inputJson })
  for (const json of [
    '[-9007199254740993]',
    '1e999',
    '{',
    '"\\u0000"',
    '['.repeat(200_000) + ']'.repeat(200_000),
  ])
    expect((await start(json)).invalid?.code).toBe('PAYLOAD_INVALID')
  expect(await start('["\\"9007199254740993", 0.12345678901234567, 9007199254740991]')).toEqual({
    success: 'a',
  })
  expect(await client.call(signalSaga, { id: 'a', name: 'reply:charge' })).toHaveProperty('invalid')
})

it('returns a saga output that cannot be represented as plain JSON', async () => {
  await using db = await freshStore('sqlite')
  const count = db.hf.saga('count', async () => ({ n: 1n }))
  await using _worker = await startWorker(db.hf, [count])
  await using server = await serve(db.store, { work: [count] })
  await count.run(undefined, { id: 'a' })
  const { success } = await (await clientOf(server)).call(readWork, { id: 'a' })
  expect(success?.outputJson).toBe('{"n":{"$holdfast":"bigint","value":"1"}}')
})

it('logs an unexpected error once, and does not show it to the client', async () => {
  await using db = await freshStore('sqlite')
  const lines: unknown[] = []
  const log = { ...silentLog, warn: (...line: unknown[]) => void lines.push(line) }
  await using server = await serve(db.store, { log, ids: idsBy(() => Promise.reject(new Error('hunter2'))) })
  const client = await clientOf(server)
  const failed = { code: 'SERVER_FAILED', message: 'the call failed; see the server log for the cause' }
  for (let i = 0; i < 5; i++) expect(await client.call(nextIds, { count: 1 })).toEqual({ failed })
  expect(lines).toHaveLength(1)
  expect(JSON.stringify(lines)).toContain('hunter2')
})

it('is healthy only after the store was migrated', async () => {
  await using db = await freshStore('sqlite', { isMigrated: false })
  await using server = await serve(db.store)
  const client = await clientOf(server)
  expect(await client.call(health, {})).toEqual({ success: false })
  expect(await client.call(acquireLock, { name: 'a' })).toHaveProperty('unavailable')
  await migrate(db.store, migrations)
  await server.ready
  await until(async () => (await client.call(health, {})).success)
})

it.each([true, false])(
  'stop() waits for a call in flight for at most drainTimeoutMs (call finishes in time: %s)',
  async (endsInTime) => {
    await using db = await freshStore('sqlite')
    const [began, end] = [deferred<void>(), deferred<void>()]
    const ids = idsBy(() => {
      began.resolve()
      return end.promise
    })
    await using server = await serve(db.store, { ids })
    const idle = await rawSocket(server)
    const reply = (await clientOf(server)).call(nextIds, { count: 1 }).catch(() => 'closed')
    await began.promise
    const stopped = server.stop({ drainTimeoutMs: endsInTime ? NEVER_MS : 50 })
    await idle.closed
    await expect(clientOf(server)).rejects.toThrow('ECONNREFUSED')
    if (endsInTime) end.resolve()
    await stopped
    expect(await reply).toEqual(endsInTime ? { success: [0n] } : 'closed')
    end.resolve()
  },
)

it('reports an unknown outcome for a call that hangs', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { callTimeoutMs: 50, ids: idsBy(() => new Promise(() => {})) })
  expect((await (await clientOf(server)).call(nextIds, { count: 1 })).unavailable?.outcome).toBe('unknown')
})

it('closes idle connections', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { idleTimeoutMs: 100, transferTimeoutMs: NEVER_MS })
  await (await rawSocket(server, LOGIN)).closed
})

it.each([
  ['sends a request byte by byte', [LOGIN, Buffer.from([0, 16, 0, 0])], Buffer.from([0])],
  ['never authenticates', [], frameOf(health, {})],
  ['does not read its replies', [LOGIN], frameOf({ ...health, name: 'x'.repeat(500_000) }, {})],
])('closes the connection of a client that %s', async (_, first, repeated) => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { idleTimeoutMs: NEVER_MS, transferTimeoutMs: 300 })
  const { socket } = await rawSocket(server, ...first)
  socket.pause()
  await until(() => {
    socket.write(repeated)
    return socket.destroyed
  })
})

it('rejects an oversized frame, with a lower limit before authentication', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store)
  expect(await (await rawSocket(server, Buffer.from([0, 0, 16, 1]))).closed).toContain('more than 4096 bytes')
  expect(await (await rawSocket(server, LOGIN, Buffer.alloc(4, 255))).closed).toContain(
    'more than 2000000 bytes',
  )
})

it('evicts only unauthenticated connections at maxConnections', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { maxConnections: 2, transferTimeoutMs: NEVER_MS })
  const first = await clientOf(server)
  for (let i = 0; i < 10; i++) await rawSocket(server)
  const second = await clientOf(server)
  await expect(clientOf(server)).rejects.toThrow()
  for (const client of [first, second]) expect(await client.call(health, {})).toHaveProperty('success')
})

it('serves a lock holder while others send mutated frames and stall', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { work: [offeredBy(db.hf)] })
  const client = await clientOf(server)
  const { success: held } = await client.call(acquireLock, { name: 'held', ttlMs: NEVER_MS })
  if (held === undefined) throw new Error('the lock was not free')
  for (let i = 1; i < 40; i++) await rawSocket(server, LOGIN, START.subarray(0, i))
  const withField = (hex: string) => Buffer.concat([START.subarray(0, -1), Buffer.from(hex, 'hex')])
  const seeds = [
    LOGIN,
    START,
    frameOf(readWork, { id: 'a' }),
    frameOf(signalSaga, { id: 'a', name: 'go', signalId: 's', payloadJson: '1' }),
    frameOf(acquireLock, { name: 'held', ttlMs: 100, owner: 'o' }),
    frameOf(renewLock, { held }),
    frameOf(nextIds, { count: 3 }),
    withField('0c0063'.repeat(20_000)), // nested structs
    withField('0f0063007fffffff00'), // a long list of values without bytes
    withField('0b0063fffffff900'), // a negative length that points to its own field
    withField('0d00630b0c00000001000000000000'), // an unknown map
  ]
  const attack = fc.record({
    seed: fc.oneof(
      { weight: 9, arbitrary: fc.constantFrom(...seeds) },
      { weight: 1, arbitrary: fc.uint8Array({ minLength: 5, maxLength: 200 }) },
    ),
    changes: fc.array(fc.tuple(fc.noBias(fc.nat()), fc.nat(255)), { maxLength: 2 }),
    cutBytes: fc.constantFrom(0, 0, 0, 0, 1, 7),
    isAuthenticated: fc.constantFrom(true, true, true, false),
  })
  await fc.assert(
    fc.property(attack, async ({ seed, changes, cutBytes, isAuthenticated }) => {
      const frame = Buffer.from(seed.subarray(0, Math.max(5, seed.length - cutBytes)))
      for (const [at, byte] of changes) frame[at % frame.length] = byte
      frame.writeUInt32BE(frame.length - 4)
      // If the server accepts the mutated frame, the last frame still makes it close the connection.
      const { closed } = await rawSocket(server, ...(isAuthenticated ? [LOGIN] : []), frame, Buffer.alloc(4))
      expect(await client.call(renewLock, { held })).toHaveProperty('success')
      expect(await closed).toMatch(/cannot read the Thrift message|UNAUTHORIZED/)
      expect(await closed).not.toMatch(/SERVER_FAILED|\n +at /)
    }),
    { numRuns: casesOf(200) },
  )
})

it('treats zero and an empty string as an omitted argument, which a generated Go client cannot send', async () => {
  await using db = await freshStore('sqlite')
  const debounced = db.hf.saga('debounced', async () => {}, { debounce: { periodMs: 1_000 } })
  await using server = await serve(db.store, { work: [offeredBy(db.hf), debounced] })
  const client = await clientOf(server)
  const start = (name: string, id: string) =>
    client.call(startWork, { name, id, inputJson: '', totalTimeoutMs: 0n, traceJson: '' })
  expect(await start('offered', 'a')).toEqual({ success: 'a' })
  expect(await start('offered', '')).toHaveProperty('invalid')
  expect(await start('debounced', '')).toHaveProperty('success')
  const signal = () => client.call(signalSaga, { id: 'a', name: 'go', signalId: '', payloadJson: '' })
  expect([await signal(), await signal()]).toEqual([{ success: true }, { success: true }])
  expect(await db.store.read('select 1 from holdfast_work_signal')).toHaveLength(2)
  expect(await client.call(acquireLock, { name: 'a', ttlMs: 0, waitTimeoutMs: 0, owner: '' })).toMatchObject({
    success: { ttlMs: 10_000, holder: expect.stringMatching(/^thrift\//) },
  })
})
