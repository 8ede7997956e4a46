/**
 * Runs the Python client and the TypeScript library on the same database. Most tests expect Python to behave
 * exactly as TypeScript does.
 */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import * as v from 'valibot'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createOutbox } from '#support/message-engines'
import { fence } from '#support/on-store'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { storeKinds } from '#support/stores'
import { HoldfastError, isHoldfastError } from '../../../src/core/errors/errors.ts'
import { holdfast, type OwnTransaction } from '../../../src/index.ts'
import { EncodedPayload } from '../../../src/messaging/outbox/message.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { createParticipant } from '../../../src/participant/participant.ts'
import { STEP_PHASES } from '../../../src/participant/step.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store, Transaction } from '../../../src/store/store.ts'
import { holdfast as command } from '../../cli/run.ts'
import { describeOnceContract, type OnceCaller, onceIn } from '../../contracts/once.ts'
import { expectBeginsInTime, openShop } from '../idle/shop-under-snapshot.ts'
import { python } from './python.ts'
import { freshStoreForPython } from './store.ts'

it('names the move when Python writes to a file that has been imported', async () => {
  await using file = await freshStoreForPython('sqlite')
  await using target = await freshPool()
  await using peer = startPeer(file.at)
  await command(['store', 'import', `sqlite:${file.at}`, '--store', target.url])
  await expect(peer.commit('publish(db, "orders", "placed", 1, key="a")')).rejects.toMatchObject({
    code: 'STORE_UNAVAILABLE',
    message: expect.stringContaining('sealed for a move to PostgreSQL'),
  })
})

describe.each(storeKinds)('on %s', (kind) => {
  let store: Store
  let url: string
  let peer: ReturnType<typeof startPeer>
  beforeAll(async () => {
    const opened = await freshStoreForPython(kind)
    store = opened.store
    url = kind === 'sqlite' ? `sqlite:${opened.at}` : opened.at
    peer = startPeer(opened.at)
    return async () => {
      await peer[Symbol.asyncDispose]()
      await opened[Symbol.asyncDispose]()
    }
  })

  async function expectSameError(
    code: string,
    expression: string,
    work: (tx: Transaction) => Promise<unknown>,
  ) {
    const expected = await store.transaction(work).catch(comparable)
    expect(expected).toMatchObject({ code })
    expect(await peer.commit(expression).catch(comparable)).toEqual(expected)
  }

  describe('once', () => {
    let inTypeScript: OnceCaller
    const inPython: OnceCaller = (request, result = null, fails = false) =>
      peer.run('debit_once(request, result, fails)', { request, result, fails })
    const debits = async () => (await store.query('select what from debit')).length
    beforeAll(async () => {
      await store.execute('create table debit (what text)')
      const hf = holdfast(url)
      inTypeScript = onceIn(hf)
      return () => hf.close()
    })
    describeOnceContract('Python, then TypeScript', () => ({ callers: [inPython, inTypeScript], debits }))
    describeOnceContract('TypeScript, then Python', () => ({ callers: [inTypeScript, inPython], debits }))

    it('compares a whole float with the same number of JavaScript', async () => {
      await inTypeScript({ idempotencyKey: 'floats', input: [10, 0, 1e16, 1.5e20] }, 'first')
      expect(
        await peer.commit('once(db, "floats", str, scope=ALL_CALLERS, input=[10.0, -0.0, 1e16, 1.5e20])'),
      ).toBe('first')
    })
  })

  it('starts a saga of a TypeScript worker', async () => {
    const hf = holdfast(url)
    onTestFinished(() => hf.close())
    const echo = hf.saga('echo', async (_, input: unknown) => input)
    const input = { $holdfast: 'Date', value: null }
    const id = await peer.commit('start_work(db, "echo", input)', { input })
    await hf.worker([echo]).drain()
    expect(await echo.get(id as string).result()).toEqual(input)
  })

  it('refuses a taken id of a TypeScript job, until a cancellation frees it', async () => {
    const hf = holdfast(url)
    onTestFinished(() => hf.close())
    const schema = z.object({ to: z.string().toLowerCase(), copies: z.number().default(1) })
    const mail = hf.job('mail', () => {}, { schema })
    const start = (id: string, to: string) =>
      peer.commit('start_work(db, "mail", {"to": to}, id=id, delay_ms=3_600_000)', { id, to })
    const taken = { code: 'WORK_ID_TAKEN' }

    await mail.start(hf, { to: 'ann' }, { id: 'by TypeScript', delayMs: 3_600_000 })
    await expect(start('by TypeScript', 'bob')).rejects.toMatchObject(taken)
    await start('by TypeScript', 'ann')
    await start('by Python', 'Ann')
    await hf.worker([mail]).drain()
    await start('by Python', 'Ann')
    await expect(start('by Python', 'Bob')).rejects.toMatchObject(taken)
    await hf.worker([mail]).drain()

    await mail.get('by Python').cancel(hf)
    await start('by Python', 'Bob')
    await expect(start('by Python', 'Ann')).rejects.toMatchObject(taken)
    await hf.worker([mail]).drain()
    expect(await mail.get('by Python').state()).toBe('scheduled')
  })

  it('puts the starts of Python in line with those of TypeScript', async () => {
    const hf = holdfast(url)
    onTestFinished(() => hf.close())
    const sent: number[] = []
    const webhook = hf.job('webhook', (n: number) => void sent.push(n), { key: () => 'ada', ordered: true })
    for (const n of [0, 2, 4]) {
      await peer.commit('start_work(db, "webhook", n)', { n })
      await sleep(2) // SQLite's clock has only milliseconds
      await webhook.start(hf, n + 1)
      await sleep(2)
    }
    await hf.worker([webhook]).drain()
    expect(sent).toEqual([0, 1, 2, 3, 4, 5])
  })

  it('stores the same rows in the same partitions', async () => {
    const keys = ['a', 'é', 'e\u0301', '漢', '😀', '\uffff', "%s?'\\"].flatMap((text) =>
      [1, 2, 3, 7, 20, 33].map((n) => text.repeat(n) + n),
    )
    const messages = [...keys, '😀'.repeat(100)].map((key, n) => ({
      topic: 'tópico',
      id: `😀${n}`,
      key,
      type: 'é',
      data: { key, list: [0.1, -5, 2 ** 53 - 1, true, null, '\n"\u2028\u001f'] },
      headers: n % 2 === 0 ? {} : { é: '漢' },
    }))
    const hf = holdfast(url)
    onTestFinished(() => hf.close())
    const topic = hf.topic('tópico', { events: { é: v.any() }, key: (data) => data.key })
    await hf.transaction((tx) =>
      Promise.all(messages.map(({ data, id, headers }) => topic.publish(tx, 'é', data, { id, headers }))),
    )
    await store.execute("update holdfast_outbox set name = 'ts'")
    await peer.commit('[publish(db, **m) for m in messages]', { messages })
    await store.execute("update holdfast_outbox set name = 'py' where name = 'default'")
    const rowsOf = (name: string) =>
      store.query(`select partition_no, message_id, topic, message_key, payload, headers
        from holdfast_outbox where name = '${name}' order by sequence`)
    expect(await rowsOf('py')).toHaveLength(messages.length)
    expect(await rowsOf('py')).toEqual(await rowsOf('ts'))
  })

  it('delivers to a consumer of the topic, in order and after the delay', async () => {
    const hf = holdfast(url)
    onTestFinished(() => hf.close())
    const topic = hf.topic('t', { events: { counted: v.number() }, key: () => '😀' })
    const seen: unknown[] = []
    const publish = 'publish(db, "t", "counted", n, key="😀", id=f"m{n}", delay_ms=delay)'
    await hf.worker([topic.consumer('kitchen', { counted: (_tx, n) => seen.push(n) })]).start()
    await peer.commit(publish, { n: -1, delay: 315_576_000_000 })
    for (let n = 0; n < 20; n += 2) {
      await peer.commit(publish, { n, delay: 0 })
      await hf.transaction((tx) => topic.publish(tx, 'counted', n + 1))
    }
    await peer.commit(publish, { n: 20, delay: 100 })
    await expect.poll(() => seen.length).toBe(21)
    expect(seen).toEqual([...Array(21).keys()])
    const [later] = await store.query('select due_at_ms - published_at_ms as ms from holdfast_outbox_later')
    expect(Number(later?.ms)).toBeCloseTo(315_576_000_000, -4)
    const handle = (type: string) =>
      peer.commit(`handle(db, Event("t", "${type}", 1, "m0"), str, consumer="kitchen")`)
    expect([await handle('counted'), await handle('other'), await handle('other')]).toEqual([
      false,
      true,
      false,
    ])

    const [sent] = await store.query('select payload from holdfast_queue_message where log_offset = 1')
    expect(await peer.run('Event.from_payload(payload, topic="t", id="m")', sent)).toMatchObject({
      type: 'counted',
      data: 1,
    })
  })

  it.each([
    [{ topic: '' }, 'CONFIG_INVALID'],
    [{ key: '' }, 'CONFIG_INVALID'],
    [{ key: '😀'.repeat(101) }, 'CONFIG_INVALID'],
    [{ id: '\ud800' }, 'CONFIG_INVALID'],
    [{ payload: { 'a\0': 1 } }, 'PAYLOAD_INVALID'],
    [{ payload: ['\udc00'] }, 'PAYLOAD_INVALID'],
    [{ payload: 'é'.repeat(524_288) }, 'PAYLOAD_INVALID'],
    [{ headers: { a: 1 as never } }, 'PAYLOAD_INVALID'],
    [{ headers: { a: 'x'.repeat(16_377) } }, 'PAYLOAD_INVALID'],
  ])('refuses the invalid message %#', async (fields, code) => {
    const message = { topic: 't', key: 'k', payload: 1, ...fields }
    const { topic, key, payload, ...options } = message
    const hf = holdfast(url)
    onTestFinished(() => hf.close())
    const publish = (tx: OwnTransaction) =>
      hf.topic(topic, { events: { e: v.unknown() }, key: () => key }).publish(tx, 'e', payload, options)
    await expect(hf.transaction(publish)).rejects.toMatchObject({ code })
    await expect(
      peer.commit('publish(db, type="e", data=m.pop("payload"), **m)', { m: message }),
    ).rejects.toMatchObject({ code })
  })

  it('drops a message that Python has handled', async () => {
    expect(await peer.commit('handle(db, Event("t", "e", 1, "é"), str, consumer="default")')).toBe(true)
    const hf = holdfast(url)
    onTestFinished(() => hf.close())
    const handled: string[] = []
    const consumer = hf
      .topic('t', { events: { e: v.number() }, key: () => 'k' })
      .consumer('default', { e: (_tx, _data, { id }) => handled.push(id) })
    for (const id of ['é', 'new']) await consumer.handle({ id, value: '{"type":"e","data":1}' })
    expect(handled).toEqual(['new'])
  })

  it('shares fences', async () => {
    const high = 2n ** 63n - 1n
    await store.transaction((tx) => fence(tx, { resource: 'é', token: 1n, holder: 'a' }))
    await peer.commit('check_fence(db, lock("é", 1, "a"))')
    await peer.commit(`check_fence(db, lock("é", ${high}, "b"))`)
    for (const token of [high - 1n, high])
      await expectSameError('STALE_FENCE', `check_fence(db, lock("é", ${token}, "a"))`, (tx) =>
        fence(tx, { resource: 'é', token, holder: 'a' }),
      )
  })

  it('handles every sequence of three phases the same way in both languages', async () => {
    const participant = createParticipant(store, 'default')
    const sequences = STEP_PHASES.flatMap((a) =>
      STEP_PHASES.flatMap((b) => STEP_PHASES.map((c) => [a, b, c])),
    )
    const variants: { first: string; epochs: number[]; inPython: boolean[]; applied?: boolean }[] = [
      { first: 'result', epochs: [1, 1, 2], inPython: [true, false, true] },
      { first: 'refuse', epochs: [1, 1, 1], inPython: [true, false, true] },
      { first: 'refuse', epochs: [1, 2, 2], inPython: [false, true, true] },
      { first: 'nothing', epochs: [1, 3, 2], inPython: [false, true, true] },
      { first: 'refuse', epochs: [1, 1, 1], inPython: [true, true, true], applied: true },
    ]
    for (const phases of sequences)
      for (const [variant, { first, epochs, inPython, applied = false }] of variants.entries())
        for (const [n, phase] of phases.entries()) {
          const saga = `${phases} ${variant}`
          const call = { saga, phase, applied, epoch: epochs[n] ?? 0, behavior: n === 0 ? first : 'result' }
          const ours = (through: typeof participant) =>
            through
              .transaction(
                { saga, step: 'a/é', phase, applied, epoch: BigInt(call.epoch) },
                async (_tx, { forward = null }) => {
                  if (call.behavior === 'refuse')
                    throw new HoldfastError('STEP_REFUSED', { reason: 'no', details: { é: 1 } })
                  return call.behavior === 'result' ? { forward, text: '!漢😀' } : undefined
                },
              )
              .then(({ kind, result = null }) => ({ kind, result }))
          const expected = await ours(createParticipant(store, 'alone')).catch(comparable)
          const mixed = inPython[n] ? peer.run('step(**call)', { call }) : ours(participant)
          expect(await mixed.catch(comparable), `call ${n} of ${saga}`).toEqual(expected)
        }
    const rowsOf = (name: string) =>
      store.query(`select id, phase, epoch, result from holdfast_idempotency_record
        where scope = 'participant/${name}' order by id, phase`)
    expect(await rowsOf('default')).toEqual(await rowsOf('alone'))
  })
})

it("makes TypeScript wait for Python's commit: order 'commit' and fences", async () => {
  await using opened = await freshStoreForPython('postgres')
  await using peer = startPeer(opened.at)
  const { store } = opened
  const outbox = createOutbox(store)
  const pairs: Record<string, (tx: Transaction) => Promise<unknown>> = {
    'check_fence(db, lock("r", 1, "a"))': (tx) => fence(tx, { resource: 'r', token: 2n, holder: 'b' }),
  }
  for (const key of ['a', 'b', 'c', 'é', '😀'])
    pairs[`publish(db, "t", "e", 1, key="${key}", order="commit")`] = (tx) =>
      outbox.publish(tx, { topic: 't', key, payload: new EncodedPayload('2', 'commit') })
  const waiting =
    "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"
  for (const [expression, work] of Object.entries(pairs)) {
    await peer.run(expression)
    const second = store.transaction(work)
    await expect.poll(() => store.query(waiting), { message: expression }).toHaveLength(1)
    await peer.run('db.commit()')
    await second
  }
})

it('finds the tables in another schema', async () => {
  await using database = await freshPool()
  await using peer = startPeer(database.url)
  const tables = { schema: 'My.É%s?"' }
  const store = postgres(database.pool, tables)
  await migrate(store, migrations)
  for (const call of [
    'publish(db, "t", "e", 1, key="k", **tables)',
    'publish(db, "t", "e", 1, key="k", delay_ms=1, **tables)',
    'handle(db, Event("t", "e", 1, "m"), str, consumer="c", **tables)',
    'check_fence(db, lock("r", 1, "h"), **tables)',
    'step("s", "do", 1, "result", **tables)',
  ]) {
    await expect(peer.commit(call, { tables: {} })).rejects.toMatchObject({ code: 'SCHEMA_VERSION_MISMATCH' })
    await peer.commit(call, { tables })
  }
  expect(await createOutbox(store).stats()).toMatchObject({ backlog: 1, later: 1 })
  await store.close()
})

it('starts a job that a worker finds in time under an old snapshot, even after a slow commit', async () => {
  await using shop = await openShop()
  await using peer = startPeer(shop.url)
  await peer.run('start_work(db, "mail", "item")')
  await expectBeginsInTime(shop, () => peer.run('db.commit()'))
})

function comparable(error: Record<string, unknown>) {
  const { code, outcome, message } = error
  // TypeScript stores the fields of a refusal in `details`. Python stores them directly on the exception.
  const { reason, repeated = false, details } = isHoldfastError(error, 'STEP_REFUSED') ? error.details : error
  return { code, outcome, message, ...(code === 'STEP_REFUSED' && { reason, repeated, details }) }
}

function startPeer(at: string) {
  const script = fileURLToPath(new URL('peer.py', import.meta.url))
  const child = spawn(python, [script, at], { stdio: ['pipe', 'pipe', 'inherit'] })
  const closed = once(child, 'close')
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  async function run(expression: string, given = {}): Promise<unknown> {
    child.stdin.write(`${JSON.stringify([expression, given])}\n`)
    const { value, error } = JSON.parse((await lines.next()).value as string)
    if (error !== undefined) throw error
    return value
  }
  return {
    run,
    commit: (expression: string, given = {}) => run(`(${expression}, db.commit())[0]`, given),
    async [Symbol.asyncDispose]() {
      child.kill()
      await closed
    },
  }
}
