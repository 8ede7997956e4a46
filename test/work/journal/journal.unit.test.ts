/** Tests group commit without a database: the content and order of batches, and the result of each write. */

import { describe, expect, it } from 'vitest'
import { postgresDialect } from '../../../src/store/postgres/postgres-dialect.ts'
import { type Sql, sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import type { Guard } from '../../../src/work/journal/claim-guard.ts'
import { Journal, type JournalWriter } from '../../../src/work/journal/journal.ts'
import type { CallRow } from '../../../src/work/rows/rows.ts'

interface Sent {
  /** The entries of the statement, each named `SAGA#NUMBER`. */
  readonly entries: readonly string[]
  answer(): void
  fail(code: string): void
}

const HERE: Guard = { owner: 'a', leaseEpoch: 3n, epoch: 3n }
const GONE: Guard = { owner: 'a', leaseEpoch: 2n, epoch: 2n }

/**
 * Creates a journal on a fake database whose replies the test controls. The database treats the lease `GONE`
 * as taken over by another runner.
 */
function journalOn({ maxInFlight = 1, maxBatch = 100 } = {}) {
  const sent: Sent[] = []
  let held = true
  const store = {
    dialect: postgresDialect,
    schemaCheck: {},
    table: (name: string) => sql.ident(name),
    clock: { sleep: () => new Promise((resolve) => setImmediate(resolve)), random: () => 0.5 },
    autocommit: (statement: Sql) =>
      new Promise((resolve, reject) => {
        const values = statement.parts.flatMap((part) => (part.kind === 'value' ? [part.value] : []))
        sent.push({
          entries: values.join().match(/\b[a-z]#\d+/g) ?? [],
          answer: () => resolve([{ lease_epoch: `${HERE.epoch}`, started: null, ahead: null, missed: null }]),
          fail: (code) => reject(Object.assign(new Error(code), { code })),
        })
      }),
  } as unknown as Store
  const journal = new Journal(store, () => held, { maxInFlight, maxBatch })
  const ends: string[] = []
  let count = 0
  const writers = new Map<string, JournalWriter>()
  return {
    journal,
    sent,
    /** The writes that have settled, in order. Rejected writes include their error code. */
    ends,
    lose: () => {
      held = false
    },
    append(sagaId: string, guard = HERE): void {
      const id = `${sagaId}@${guard.leaseEpoch}`
      const writer =
        writers.get(id) ?? journal.writer({ guard, id: sagaId, name: 'saga', incarnation: 1, claimedAtMs: 1 })
      writers.set(id, writer)
      const writes = writer.pending()
      count += 1
      const row = { step: `${sagaId}#${count}`, position: `${count}` } as CallRow
      writes.calls.set(row.position, row)
      writes.durable.then(
        () => ends.push(row.step),
        (error: { code: string }) => ends.push(`${row.step} ${error.code ?? error.constructor.name}`),
      )
    },
  }
}

const turns = async (): Promise<void> => {
  for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve))
}
const entriesOf = (sent: readonly Sent[]) => sent.map(({ entries }) => entries)

describe('group commit', () => {
  it('sends all writes of one event loop turn in one statement', async () => {
    const { sent, ends, append } = journalOn()
    for (const saga of ['a', 'b', 'a', 'c']) append(saga)
    expect(sent).toEqual([])
    await turns()
    expect(entriesOf(sent)).toEqual([['a#1', 'a#3', 'b#2', 'c#4']])
    expect(ends).toEqual([])
    sent[0]?.answer()
    await turns()
    expect([...ends].sort()).toEqual(['a#1', 'a#3', 'b#2', 'c#4'])
  })

  it('collects writes for the next batch while maxInFlight batches are in flight', async () => {
    const { sent, append } = journalOn({ maxInFlight: 2 })
    for (const saga of ['a', 'b', 'c', 'd', 'e']) {
      append(saga)
      await turns()
    }
    expect(entriesOf(sent)).toEqual([['a#1'], ['b#2']])
    sent[1]?.answer()
    await turns()
    expect(entriesOf(sent).slice(2)).toEqual([['c#3', 'd#4', 'e#5']])
  })

  it('commits the writes of one saga in order, without delaying other sagas', async () => {
    const { sent, ends, append } = journalOn({ maxInFlight: 2 })
    append('a')
    await turns()
    append('a')
    append('b')
    await turns()
    expect(entriesOf(sent)).toEqual([['a#1'], ['b#3']])
    sent[1]?.answer()
    await turns()
    expect(sent.length).toBe(2)
    sent[0]?.answer()
    await turns()
    expect(entriesOf(sent).slice(2)).toEqual([['a#2']])
    expect(ends).toEqual(['b#3', 'a#1'])
  })

  it('splits writes into batches of at most maxBatch sagas', async () => {
    const { sent, append } = journalOn({ maxBatch: 2 })
    for (const saga of ['a', 'b', 'c', 'd', 'e']) append(saga)
    for (let i = 0; i < 3; i++) {
      await turns()
      sent[i]?.answer()
    }
    expect(entriesOf(sent)).toEqual([['a#1', 'b#2'], ['c#3', 'd#4'], ['e#5']])
  })

  it.each(['STATEMENT_FAILED', 'CONSTRAINT_VIOLATED', 'PAYLOAD_INVALID', 'CONFIG_INVALID'])(
    'retries each saga of a rejected batch separately, so that only the bad write fails (%s)',
    async (code) => {
      const { sent, ends, append } = journalOn()
      for (const saga of ['a', 'b', 'c']) append(saga)
      await turns()
      sent[0]?.fail(code)
      await turns()
      expect(entriesOf(sent).slice(1)).toEqual([['a#1'], ['b#2'], ['c#3']])
      sent[1]?.answer()
      sent[2]?.fail(code)
      sent[3]?.answer()
      await turns()
      expect([...ends].sort()).toEqual(['a#1', `b#2 ${code}`, 'c#3'])
      // Later writes of that saga are rejected too, because they may depend on the rejected rows.
      append('b')
      await turns()
      expect(sent.length).toBe(4)
      expect(ends).toContain(`b#4 ${code}`)
    },
  )

  it('resends a batch that got no reply, and keeps its writers waiting', async () => {
    const { sent, ends, append } = journalOn()
    append('a')
    append('b')
    await turns()
    for (const code of ['STORE_UNAVAILABLE', 'COMMIT_UNKNOWN', 'SERIALIZATION']) {
      sent.at(-1)?.fail(code)
      await turns()
    }
    append('c')
    await turns()
    expect(entriesOf(sent)).toEqual(Array(4).fill(['a#1', 'b#2']))
    expect(ends).toEqual([])
    sent.at(-1)?.answer()
    await turns()
    expect(ends).toEqual(['a#1', 'b#2'])
    expect(entriesOf(sent).at(-1)).toEqual(['c#3'])
  })

  it('rejects writes with a stale epoch and commits the rest of the batch', async () => {
    const { sent, ends, append } = journalOn()
    append('a')
    append('b', GONE)
    await turns()
    sent[0]?.answer()
    await turns()
    expect(ends).toEqual(['a#1', 'b#2 STALE_EPOCH'])
  })

  it('stops resending after the lease is lost', async () => {
    const { sent, ends, append, lose } = journalOn()
    append('a')
    await turns()
    lose()
    sent[0]?.fail('STORE_UNAVAILABLE')
    await turns()
    append('a')
    await turns()
    expect(sent.length).toBe(1)
    expect(ends).toEqual(['a#1 WriteOutcomeUnknown', 'a#2 WriteOutcomeUnknown'])
  })
})
