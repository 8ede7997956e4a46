/** If several transactions write the same value, the verdict may be `unknown`, but it must never be wrong. */
import { describe, expect, it } from 'vitest'
import { casesOf, SEED } from '../../../../../test/support/random-cases.ts'
import { seededRandom } from '../../../../holdfast/src/api/testing/seeded-random.ts'
import { checkTransactions } from '../../../src/check/transactions/check-transactions.ts'
import { FAIL, INFO, OK, TransactionHistoryBuilder } from '../../../src/check/transactions/history.ts'

interface Operation {
  readonly f: 'r' | 'w' | 'append' | 'list'
  readonly key: number
  readonly value: number | null | readonly number[]
}

interface Transaction {
  readonly session: number
  readonly status: 'ok' | 'info' | 'fail'
  readonly operations: readonly Operation[]
  /** The times of the invocation and the response. */
  readonly interval?: readonly [number, number]
}

/** Searches for an order in which each read returns the last write. `info` transactions are optional. */
function serializable(all: readonly Transaction[], session: boolean, realTime = false): boolean {
  const go = (left: readonly Transaction[], state: ReadonlyMap<number, unknown>): boolean => {
    if (left.every(({ status }) => status === 'info')) return true
    // biome-ignore lint/complexity/noExcessiveCognitiveComplexity: brute-force oracle that tries every serial order
    return left.some((t, at) => {
      const earlier = left.slice(0, at).some((o) => o.session === t.session && o.status === 'ok')
      if (session && earlier) return false
      if (realTime && left.some((o) => o.status === 'ok' && before(o, t))) return false
      const after = new Map(state)
      for (const { f, key, value } of t.operations) {
        const now = after.get(key) ?? (f === 'w' || f === 'r' ? null : [])
        if (f === 'w') after.set(key, value)
        else if (f === 'append') after.set(key, [...(now as number[]), value])
        else if (t.status === 'ok' && JSON.stringify(now) !== JSON.stringify(value)) return false
      }
      return go(left.toSpliced(at, 1), after)
    })
  }
  return go(
    all.filter(({ status }) => status !== 'fail'),
    new Map(),
  )
}

function before({ interval: a }: Transaction, { interval: b }: Transaction): boolean {
  return a !== undefined && b !== undefined && a[1] < b[0]
}

type Kind = 'registers' | 'lists'

function draw(seed: number, kind: Kind): Transaction[] {
  const random = seededRandom(seed)
  const below = (n: number): number => Math.floor(random() * n)
  const operation = (): Operation => {
    const key = below(2)
    const value = 1 + below(2)
    if (below(2) === 0) return { f: ({ registers: 'w', lists: 'append' } as const)[kind], key, value }
    if (kind === 'lists')
      return { f: 'list', key, value: Array.from({ length: below(3) }, () => 1 + below(2)) }
    return { f: 'r', key, value: below(3) === 0 ? null : value }
  }
  return Array.from({ length: 1 + below(5) }, () => ({
    session: below(3),
    status: (['ok', 'ok', 'ok', 'ok', 'info', 'fail'] as const)[below(6)] as Transaction['status'],
    operations: Array.from({ length: below(4) }, operation),
  }))
}

function build(all: readonly Transaction[]) {
  const builder = new TransactionHistoryBuilder()
  all.forEach(({ session, status, operations, interval }, at) => {
    builder.begin({
      session,
      status: { ok: OK, info: INFO, fail: FAIL }[status],
      at,
      ...(interval && { invokedAt: interval[0] }),
      ...(interval && status === 'ok' && { completedAt: interval[1] }),
    })
    for (const { f, key, value } of operations) {
      if (f === 'w' || f === 'append') builder.write(key, value as number)
      else if (f === 'r') builder.read(key, status === 'ok' ? (value as number | null) : undefined)
      else if (status === 'ok') builder.readList(key, value as number[])
    }
  })
  return builder.finish({ definition: 'adya', unit: 'transaction' })
}

const runs = casesOf(600)

const MODELS = { registers: 'rw-register', lists: 'list-append' } as const

describe.each(['registers', 'lists'] as const)('%s', (kind) => {
  it.each(['serializable', 'strong-session-serializable'] as const)('no verdict of %s is wrong', (level) => {
    const seen: Record<string, number> = {}
    for (let seed = SEED; seed < SEED + runs; seed++) {
      const all = draw(seed, kind)
      const truth = serializable(all, level !== 'serializable')
      const { verdict, reason } = checkTransactions(build(all), { model: MODELS[kind], level })
      seen[verdict] = (seen[verdict] ?? 0) + 1
      if (verdict === 'unknown') expect(reason).toBeTruthy()
      else expect({ seed, verdict, all }).toMatchObject({ verdict: truth ? 'valid' : 'invalid' })
    }
    expect(Math.min(seen.valid ?? 0, seen.invalid ?? 0)).toBeGreaterThan(runs / 20)
  })

  it.each(['serializable', 'strict-serializable'] as const)(
    'with times, no verdict of %s is wrong, and the strictest level is always decided',
    (level) => {
      const seen: Record<string, number> = {}
      for (let seed = SEED; seed < SEED + runs / 3; seed++) {
        const random = seededRandom(seed)
        const all = draw(seed, kind).map((t, session): Transaction => {
          const sent = Math.floor(random() * 8)
          return { ...t, session, interval: [sent, sent + Math.floor(random() * 4)] }
        })
        const truth = serializable(all, false, level === 'strict-serializable')
        const { verdict, anomalies } = checkTransactions(build(all), { model: MODELS[kind], level })
        seen[verdict] = (seen[verdict] ?? 0) + 1
        if (level === 'serializable' && verdict === 'unknown') continue
        expect({ seed, verdict, all }).toMatchObject({ verdict: truth ? 'valid' : 'invalid' })
        expect(anomalies.length > 0).toBe(verdict === 'invalid')
      }
      expect(Math.min(seen.valid ?? 0, seen.invalid ?? 0)).toBeGreaterThan(runs / 60)
    },
  )
})
