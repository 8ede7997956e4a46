/**
 * After a column's type has changed, a process that remembers the old type must store what a fresh process stores.
 * @module-tag slow
 */
import { describe, expect, it } from 'vitest'
import { pgbouncerServer } from '#support/pgbouncer'
import { describeWith } from '#support/servers'
import { useDishes, type Value } from './dishes.ts'

const UUID = '00000000-0000-0000-0000-000000000001'

/** A value that each type accepts. */
const TYPES: Readonly<Record<string, Value>> = {
  text: 'soup',
  'char(4)': 'soup',
  integer: 1,
  bigint: 1,
  real: 1.5,
  float8: 1.5,
  'numeric(5, 2)': 1.5,
  boolean: true,
  uuid: UUID,
  date: '2026-05-01',
  timestamptz: new Date(5),
  bytea: Buffer.from('a'),
  json: {},
  jsonb: {},
  'integer[]': [1],
  'text[]': ['hot'],
  mood: 'good',
  note: 'soup',
}

const VALUES: readonly Value[] = [
  ...['soup', 'good', '10115', UUID, '2026-05-01 12:00', '2026-02-30'],
  ...[7, 2 ** 40, 0.123456789012, true, null, new Date(5), Buffer.from('a')],
  ...[[], [2 ** 40], ['hot'], [new Date(5)], { hot: true }],
]

/** Returns the stored value, or the kind of error. */
const outcomeOf = (saving: Promise<string | null>) =>
  saving.catch((error) => ({ code: error.code, sqlState: error.details?.sqlState }))

/** `targetsOf` selects the new types to try for an old one. */
function compareWithFreshProcess(
  proxy: string | undefined,
  targetsOf: (from: string) => string[],
  options = {},
): void {
  const open = useDishes(proxy, options)

  it.each(Object.keys(TYPES))('after a migration from %s', async (from) => {
    for (const to of targetsOf(from)) {
      const { connect, save, run } = await open(from)
      const processes = VALUES.map(() => connect())
      for (const on of processes) for (let i = 0; i < 2; i++) await save(TYPES[from] as Value, { on })
      await run(`set local search_path = one; alter table $T alter a type ${to} using null`)
      for (const [i, value] of VALUES.entries()) {
        const fresh = await outcomeOf(save(value, { on: connect() }))
        const stored = await outcomeOf(save(value, { on: processes[i] }))
        expect({ to, value, stored }).toEqual({ to, value, stored: fresh })
      }
    }
  })

  it.each([
    ['text', 'jsonb', '10115'],
    ['real', 'float8', 0.123456789012],
    ['integer', 'bigint', 2 ** 40],
    ['text[]', 'jsonb', []],
    ['date', 'timestamp', '2026-05-01 12:00'],
    ['mood', 'mood', 'good'],
    ['note', 'note', '10115'],
  ])('for two tenants with the same table name, and the types %s and %s', async (type, otherType, value) => {
    const { connect, save } = await open(type, otherType)
    for (const turn of [1, 9, 1, 1, 20])
      for (const tenant of ['one', 'two'] as const) {
        const fresh = await outcomeOf(save(value, { tenant, on: connect() }))
        for (let i = 0; i < turn; i++) expect(await outcomeOf(save(value, { tenant }))).toEqual(fresh)
      }
  })
}

/** Each type becomes `text` and `jsonb`, and the next type in the list. `text` becomes every type. */
function likelyTargets(from: string): string[] {
  const all = Object.keys(TYPES)
  const next = all[(all.indexOf(from) + 1) % all.length] as string
  return from === 'text' ? all : [...new Set(['text', 'jsonb', next])]
}

describe('an update stores what a fresh process stores', () => {
  compareWithFreshProcess(undefined, likelyTargets)
})

describe('without preparing, an update stores the same', () => {
  compareWithFreshProcess(undefined, (from) => likelyTargets(from).slice(-1), { prepare: false })
})

describeWith(await pgbouncerServer(), 'behind PgBouncer, an update stores the same', (proxy) => {
  compareWithFreshProcess(proxy, (from) => [from === 'jsonb' ? 'text' : 'jsonb'])
})
