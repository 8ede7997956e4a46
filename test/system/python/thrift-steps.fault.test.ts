/** @module-tag slow */

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { fileURLToPath } from 'node:url'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { tempFolder } from '#support/files'
import { freePorts, isListening } from '#support/ports'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import { callThriftStep } from '../../../src/participant/thrift/call-thrift-step.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { startWorker } from '../../work/stores.ts'
import { python } from './python.ts'

const token = 'a token for the tests'
const CALL = { saga: 's', step: 'a', phase: 'do', epoch: 1n, token } as const

async function startParticipant(kind = 'buffered') {
  const [port = 0] = await freePorts(1)
  const db = await freshStore('sqlite')
  await db.store.execute(sql`create table seen (what text)`)
  const script = fileURLToPath(new URL('thrift_steps.py', import.meta.url))
  const child = spawn(python, [script, db.at, token, `${port}`, kind], { stdio: ['pipe', 'pipe', 'ignore'] })
  const exited = once(child, 'exit')
  await until(() => isListening(port))
  return {
    url: `${kind.includes('/') ? 'thrifts' : 'thrift'}://127.0.0.1:${port}/work`,
    exited,
    forget: () => db.store.execute(sql`delete from holdfast_idempotency_record`),
    seen: async () =>
      (await db.store.read<{ what: string }>(sql`select what from seen order by rowid`)).map(
        ({ what }) => what,
      ),
    async [Symbol.asyncDispose]() {
      child.stdin.destroy()
      await exited
      await db[Symbol.asyncDispose]()
    },
  }
}

it('compensates all steps of a saga, including a step that timed out', async () => {
  await using service = await startParticipant()
  await using db = await freshStore('sqlite')
  const step = { url: service.url, token, compensate: true }
  const order = db.hf.saga('order', async (s) => {
    await s.thrift('a', { ...step, input: 'ü😀', schema: z.object({ input: z.literal('ü😀') }) })
    await s.thrift('b', { ...step, input: 'slow', timeoutMs: 700, retry: { maxAttempts: 1 } })
  })
  await using _ = await startWorker(db.hf, [order])
  await expect(order.run(undefined)).rejects.toMatchObject({ code: 'WORK_FAILED' })
  expect(await service.seen()).toEqual(['do a', 'do b', 'compensate b', 'compensate a'])
})

it.each([
  ['buffered', '', '?transport=framed', /remove \?transport=framed/],
  ['framed', '?transport=framed', '', /add \?transport=framed/],
  ['compact', undefined, '', /binary protocol/],
])('calls a %s server, and names the remedy for a wrong address', async (kind, right, wrong, remedy) => {
  await using service = await startParticipant(kind)
  await expect(callThriftStep(service.url + wrong, { ...CALL, timeoutMs: 10_000 })).rejects.toThrow(remedy)
  expect(await service.seen()).toEqual([])
  if (right === undefined) return
  const input = 'ü'.repeat(200_000)
  expect(await callThriftStep(service.url + right, { ...CALL, input })).toMatchObject({ result: { input } })
})

it('gets stuck instead of skipping a compensation if the participant has lost its record', async () => {
  await using service = await startParticipant()
  await using db = await freshStore('sqlite')
  const order = db.hf.saga('order', async (s) => {
    await s.thrift('a', { url: service.url, token, compensate: true })
    await s.step('restore', service.forget)
    throw new Error('sold out')
  })
  await using _ = await startWorker(db.hf, [order])
  await expect(order.run(undefined)).rejects.toThrow(/stuck.*no record/)
  const unknown = { ...CALL, saga: 'other', phase: 'compensate' } as const
  await expect(callThriftStep(service.url, { ...unknown, applied: true })).rejects.toMatchObject({
    code: 'STEP_NOT_TRIED',
  })
  expect(await callThriftStep(service.url, unknown)).toMatchObject({ kind: 'repeated' })
  expect(await service.seen()).toEqual(['do a'])
})

it('reports each failure with its outcome', async () => {
  await using service = await startParticipant()
  const fails = (options: object, url = service.url) =>
    expect(callThriftStep(url, { ...CALL, ...options })).rejects
  const message = expect.not.stringContaining('hunter2')
  for (const wrong of [undefined, 'wrong'])
    await fails({ token: wrong }).toMatchObject({ outcome: 'not-applied', details: { isUnavailable: true } })
  await fails({}, `${service.url}s`).toMatchObject({ cause: { code: 'HANDLER_MISSING' } })
  await fails({ tls: {} }).toMatchObject({ code: 'CONFIG_INVALID' })
  await fails({ input: 'fail' }).toMatchObject({
    outcome: 'unknown',
    details: { isUnavailable: false },
    message,
  })
  await fails({ input: 'busy' }).toMatchObject({
    details: { isUnavailable: true, retryAfterMs: 1_000 },
    message,
  })
  await fails({ input: 'refuse' }).toMatchObject({ details: { reason: 'no_money', details: { missing: 5 } } })
  await fails({ step: 'b', schema: z.string() }).toMatchObject({ outcome: 'applied' })
  await fails({ step: 'b', maxPayloadBytes: 10 }).toMatchObject({ outcome: 'unknown' })
  await fails({ step: 'c', input: 'die' }).toMatchObject({ code: 'STEP_UNANSWERED', outcome: 'unknown' })
  await service.exited
  await fails({}).toMatchObject({ outcome: 'not-applied', details: { isUnavailable: true } })
  expect(await service.seen()).toEqual(['do b'])
})

it('preserves 63-bit epochs and never passes a late reply to the next call', async () => {
  await using service = await startParticipant()
  const { url } = service
  const epoch = 2n ** 63n - 1n
  await callThriftStep(url, { ...CALL, epoch })
  await expect(
    callThriftStep(url, { ...CALL, saga: 'late', input: 'slow', timeoutMs: 50 }),
  ).rejects.toMatchObject({ outcome: 'unknown' })
  expect(await callThriftStep(url, { ...CALL, epoch })).toEqual({
    kind: 'repeated',
    result: { input: null, epoch: `${epoch}` },
  })
  await expect(callThriftStep(url, { ...CALL, epoch: epoch - 1n })).rejects.toMatchObject({
    details: { current: epoch },
  })
})

it('verifies the certificate even if the pool has a verified connection', async () => {
  using folder = tempFolder('tls')
  const request = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1'
  execFileSync('openssl', `${request} -out cert -keyout key`.split(' '), { cwd: folder.path, stdio: 'pipe' })
  const ca = readFileSync(folder.file('cert'))
  writeFileSync(folder.file('both'), `${ca}${readFileSync(folder.file('key'))}`)
  await using service = await startParticipant(folder.file('both'))
  await callThriftStep(service.url, { ...CALL, tls: { ca } })
  for (const tls of [undefined, { ca, servername: 'other' }])
    await expect(callThriftStep(service.url, { ...CALL, step: 'b', tls })).rejects.toMatchObject({
      outcome: 'not-applied',
      details: { isUnavailable: true },
    })
  await expect(
    callThriftStep(service.url.replace('thrifts', 'thrift'), { ...CALL, step: 'b' }),
  ).rejects.toThrow()
  expect(await service.seen()).toEqual(['do a'])
})

it.each([
  ['buffered', ''],
  ['multiplexed', '?service=Holdfast'],
])(
  'serves callers with a certificate through the TLS proxy of the reference, despite a silent connection: %s',
  async (kind, query) => {
    using folder = tempFolder('proxy')
    const openssl = (line: string) =>
      execFileSync('openssl', line.split(' '), { cwd: folder.path, stdio: 'pipe' })
    const issue = (name: string, more = '') =>
      openssl(
        `req -x509 -newkey rsa:2048 -nodes -subj /CN=${name} -out ${name}.crt -keyout ${name}.key${more}`,
      )
    const keysOf = (name: string) => ({
      cert: readFileSync(folder.file(`${name}.crt`)),
      key: readFileSync(folder.file(`${name}.key`)),
    })
    for (const name of ['ca', 'stranger']) issue(name)
    for (const name of ['stock', 'orders'])
      issue(name, ' -CA ca.crt -CAkey ca.key -addext subjectAltName=IP:127.0.0.1')

    await using service = await startParticipant(kind)
    const [port = 0] = await freePorts(1)
    const reference = readFileSync(new URL('../../../docs/your-stack/serve.md', import.meta.url), 'utf8')
    const [, recipe = ''] = /```ini\n(.*?)```/s.exec(reference) ?? []
    writeFileSync(
      folder.file('stunnel.conf'),
      recipe.replace(/= 9092|:9091/g, (old) =>
        old === ':9091' ? `:${new URL(service.url).port}` : `= 127.0.0.1:${port}`,
      ),
    )
    const proxy = spawn('stunnel', ['stunnel.conf'], { cwd: folder.path, stdio: 'ignore' })
    onTestFinished(() => void proxy.kill('SIGKILL'))
    await until(() => isListening(port))
    const silent = connect(port, '127.0.0.1').on('error', () => {})
    await once(silent, 'connect')

    const [url, ca] = [`thrifts://127.0.0.1:${port}/work${query}`, keysOf('ca').cert]
    await callThriftStep(url, { ...CALL, tls: { ca, ...keysOf('orders') } })
    for (const tls of [{ ca }, { ca, ...keysOf('stranger') }])
      await expect(callThriftStep(url, { ...CALL, step: 'b', tls })).rejects.toMatchObject({
        code: 'STEP_UNANSWERED',
        details: { isUnavailable: true },
      })
    expect(await service.seen()).toEqual(['do a'])
    silent.resume()
    await until(() => silent.closed)

    // The call that kills the service uses up an attempt. The next one finds only the proxy, and waits.
    const fatal = { ...CALL, step: 'c', input: 'die', tls: { ca, ...keysOf('orders') } }
    await expect(callThriftStep(url, fatal)).rejects.toMatchObject({
      outcome: 'unknown',
      details: { isUnavailable: false },
    })
    await service.exited
    await expect(callThriftStep(url, fatal)).rejects.toMatchObject({
      outcome: 'not-applied',
      details: { isUnavailable: true },
    })
  },
)
