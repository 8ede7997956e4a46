/** The cases for each row of "Limits" in docs/reference/tables.md. */
import assert from 'node:assert/strict'
import { z } from 'zod'
import * as use from './uses.ts'
import { bytesOf, type Hf, rowsOf } from './uses.ts'

export interface Case {
  /** The largest size that must work. */
  readonly limit: number
  /** The size that must be refused. Default: one more. */
  readonly past?: number
  readonly refusal: RegExp
  run(hf: Hf, size: number): unknown
}

interface Limit {
  /** The first cell of the row. */
  readonly what: string
  /** All numbers in the row, so that the test notices a new or changed one. */
  readonly numbers: string
  readonly cases: Readonly<Record<string, Case>>
}

const KIB = 1_024
const MIB = 1_024 * KIB
const MB = 1_000_000

const text = (length: number): string => 'x'.repeat(length)
const nested = (levels: number): unknown => JSON.parse('['.repeat(levels) + ']'.repeat(levels))

/** A case whose refusal must have this start, and must name the limit. */
function refusedWith(start: string) {
  return (limit: number, run: Case['run']): Case => {
    const digits = limit.toLocaleString('en-US').replaceAll(',', ',?')
    return { limit, run, refusal: new RegExp(`^${start}.*\\b${digits}\\b`, 's') }
  }
}
const payload = refusedWith('PAYLOAD_INVALID')
const config = refusedWith('CONFIG_INVALID')
const stuck = refusedWith('WORK_STUCK')

/** Splits the bytes of one saga into values. Past the limit they are texts, which take less time than rows. */
function* partsOf(bytes: number, partBytes: number): Iterable<unknown> {
  for (let left = bytes; left > 0; left -= partBytes) {
    const size = Math.min(left, partBytes)
    yield bytes > 32 * MIB ? text(size - 2) : rowsOf(size)
  }
}

const objects = (count: number): string => `[${'{},'.repeat(count)}0]`
const longText = (bytes: number): string => `"${text(bytes - 2)}"`

export const LIMITS: readonly Limit[] = [
  {
    what: 'the nesting of any value, in TypeScript and Python',
    numbers: '500',
    cases: {
      'an event': payload(500, (hf, levels) => use.handleEvent(hf, { data: nested(levels) })),
      'a job': payload(500, (hf, levels) => use.echoJob(hf, { input: nested(levels) })),
      once: payload(500, (hf, levels) => use.runOnce(hf, {}, nested(levels))),
      'a reply': payload(500, (hf, levels) => use.replyToCommand(hf, nested(levels))),
      'a record': payload(500, (hf, levels) => use.putRecord(hf, { value: nested(levels) })),
    },
  },
  {
    what: 'an event',
    numbers: '1 MiB; 256 MiB',
    cases: {
      'by default': payload(MIB - '{"type":"sent","data":}'.length, (hf, bytes) =>
        use.handleEvent(hf, { data: rowsOf(bytes) }),
      ),
      'the option': config(256 * MIB, (hf, maxPayloadBytes) =>
        hf.topic('t', { events: { sent: z.null() }, key: () => 'k', maxPayloadBytes }),
      ),
    },
  },
  {
    what: 'the headers of an event',
    numbers: '16 KiB',
    cases: {
      'one header': payload(16 * KIB, (hf, bytes) =>
        use.handleEvent(hf, { headers: { note: text(bytes - '{"note":""}'.length) } }),
      ),
    },
  },
  {
    what: 'the input of a job or saga, a signal, and a value for `report`',
    numbers: '1 MiB',
    cases: {
      'an input': payload(MIB, (hf, bytes) => use.echoJob(hf, { input: rowsOf(bytes) })),
      'a signal': payload(MIB, async (hf, bytes) =>
        assert.equal(bytesOf(await use.resultOfSaga(hf, (s) => s.receive('part'), [rowsOf(bytes)])), bytes),
      ),
      'a report': refusedWith('WORK_FAILED')(MIB, (hf, bytes) =>
        use.resultOfSaga(hf, async (s) => s.report(rowsOf(bytes))),
      ),
    },
  },
  {
    what: 'the result of a job, a saga or a step',
    numbers: '16 MiB',
    cases: {
      'a job': stuck(16 * MIB, async (hf, bytes) =>
        assert.equal(bytesOf(await use.resultOfJob(hf, () => rowsOf(bytes))), bytes),
      ),
      'a step, and its saga': stuck(16 * MIB, async (hf, bytes) =>
        assert.equal(bytesOf(await use.resultOfSaga(hf, (s) => s.step('read', () => rowsOf(bytes)))), bytes),
      ),
    },
  },
  {
    what: 'the result of a participant, and a reply to a command',
    numbers: '1 MB',
    cases: {
      'a participant': payload(MB, (hf, bytes) => use.callParticipant(hf, rowsOf(bytes))),
      'a reply': payload(MB, (hf, bytes) => use.replyToCommand(hf, rowsOf(bytes))),
    },
  },
  {
    what: 'the result of `once`',
    numbers: '2 MB',
    cases: { 'with a replay': payload(2 * MB, (hf, bytes) => use.runOnce(hf, {}, rowsOf(bytes))) },
  },
  {
    what: 'the body of a request to `idempotent`',
    numbers: '1 MB',
    cases: {
      'by default': refusedWith('Error: 413')(MB, (hf, bytes) => use.postIdempotent(hf, rowsOf(bytes))),
    },
  },
  {
    what: 'a Thrift message',
    numbers: '2 MB; 100 MB',
    cases: {
      'by default': refusedWith('')(2 * MB, use.sendThrift),
      'the option': config(100 * MB, (hf, maxPayloadBytes) => use.sendThrift(hf, KIB, { maxPayloadBytes })),
    },
  },
  {
    what: "the value of a replica's record",
    numbers: '64 KiB; 1 MiB',
    cases: {
      'by default': payload(64 * KIB, (hf, bytes) => use.putRecord(hf, { value: rowsOf(bytes) })),
      'the option': config(MIB, (hf, maxPayloadBytes) =>
        use.putRecord(hf, { value: rowsOf(maxPayloadBytes), maxPayloadBytes }),
      ),
    },
  },
  {
    what: 'a request or a response between replicas',
    numbers: '64 MiB',
    cases: {
      'the bytes of a request': {
        limit: 64 * MIB,
        refusal: /413/,
        run: (_hf, bytes) => use.answerPeer(longText(bytes)),
      },
      'the bytes of a response': refusedWith('')(64 * MIB, (_hf, bytes) => use.askPeer(longText(bytes))),
      // An object counts as one value, and its comma as a quarter.
      'the values of a request': {
        limit: 799_999,
        refusal: /413/,
        run: (_hf, count) => use.answerPeer(objects(count)),
      },
      'the values of a response': {
        limit: 799_999,
        refusal: /too many values/,
        run: (_hf, count) => use.askPeer(objects(count)),
      },
    },
  },
  {
    what: 'the calls of one saga',
    numbers: '10,000; 32 MiB',
    cases: {
      'their number': stuck(10_000, (hf, calls) =>
        use.resultOfSaga(hf, async (s) => {
          // Concurrent steps share their commits, so they take a fraction of the time.
          for (let left = calls; left > 0; left -= 100)
            await Promise.all(Array.from({ length: Math.min(left, 100) }, () => s.step('count', () => left)))
        }),
      ),
      'their results': {
        limit: 32 * MIB,
        refusal: /^WORK_STUCK.*32 MiB/s,
        run: (hf, bytes) =>
          use.resultOfSaga(hf, async (s) => {
            for (const part of partsOf(bytes, 12 * MIB)) await s.step('read', () => part)
            await s.step('close', () => {})
          }),
      },
    },
  },
  {
    what: 'the signals of one saga',
    numbers: '32 MiB',
    cases: {
      'all received': {
        limit: 32 * MIB,
        past: 32 * MIB + KIB, // smaller signals are not counted
        refusal: /^PAYLOAD_INVALID.*32 MiB/s,
        run: (hf, bytes) =>
          use.resultOfSaga(
            hf,
            async (s) => {
              for (let n = 0; n < 32; n++) assert.equal(bytesOf(await s.receive('part')), MIB)
            },
            partsOf(bytes, MIB),
          ),
      },
    },
  },
  {
    what: 'the events of one batch',
    numbers: '100; 10,000; 256',
    cases: {
      'by default': { limit: 100, refusal: /batches of 100 and 1$/, run: use.handleBatch },
      'the option': config(10_000, (hf, size) =>
        use.handleBatch(hf, 300, { maxBatchSize: size, prefetch: size }),
      ),
      'the default prefetch': {
        limit: 256,
        refusal: /batches of 256 and 1$/,
        run: (hf, size) => use.handleBatch(hf, size, { maxBatchSize: size }),
      },
    },
  },
  {
    what: 'the `limit` of `rate` and `ratePerKey`',
    numbers: '1,000,000; 1',
    cases: {
      rate: config(1_000_000, (hf, limit) => use.echoJob(hf, { options: { rate: { limit, perMs: 1 } } })),
      ratePerKey: config(1_000_000, (hf, limit) =>
        use.echoJob(hf, { options: { key: () => 'k', ratePerKey: { limit, perMs: 1 } } }),
      ),
      'the window': {
        ...config(1, (hf, perMs) => use.echoJob(hf, { options: { rate: { limit: 1, perMs } } })),
        past: 0.99,
      },
    },
  },
  {
    what: 'the name of a topic, and of a consumer',
    numbers: '160; 150; 180',
    cases: {
      'a topic': config(160, (hf, length) => use.handleEvent(hf, { topic: text(length) })),
      'a consumer': config(150, (hf, length) => use.handleEvent(hf, { consumer: text(length) })),
      both: config(180, (hf, length) =>
        use.handleEvent(hf, { topic: text(90), consumer: text(length - 90) }),
      ),
    },
  },
  {
    what: "the id or the key of an event, and the key of a replica's record",
    numbers: '200',
    cases: {
      'an id': config(200, (hf, length) => use.handleEvent(hf, { id: text(length) })),
      'the key of an event': config(200, (hf, length) => use.handleEvent(hf, { key: text(length) })),
      'the key of a record': config(200, (hf, length) => use.putRecord(hf, { key: text(length) })),
    },
  },
  {
    what: 'the id of a job or saga',
    numbers: '380',
    cases: { 'a job': config(380, (hf, length) => use.echoJob(hf, { id: text(length) })) },
  },
  {
    what: 'the `idempotencyKey` of `once`, and its `scope`',
    numbers: '400; 160',
    cases: {
      'the key': config(400, (hf, length) => use.runOnce(hf, { idempotencyKey: text(length) })),
      'the scope': config(160, (hf, length) => use.runOnce(hf, { scope: text(length) })),
    },
  },
]
