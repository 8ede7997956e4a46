import { type } from 'arktype'
import * as v from 'valibot'
import { beforeAll, expect, it } from 'vitest'
import { z } from 'zod'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import type { StandardSchemaV1 } from '../../../src/core/validation/standard-schema.ts'

let db: FreshHoldfast
beforeAll(async () => {
  db = await freshHoldfast('sqlite')
  return () => db[Symbol.asyncDispose]()
})

class Opaque {
  readonly #value: unknown
  constructor(value: unknown) {
    this.#value = value
  }
  read(): unknown {
    return this.#value
  }
}

const ROW = { n: 1, hash: 'secret', lines: [{ n: 2, hash: 'secret' }] }
const N = z.object({ n: z.number() })
const shouting = (row: object) =>
  Object.fromEntries(Object.entries(row).map(([name, one]) => [name.toUpperCase(), one]))
const BOTH = N.extend({ hash: z.string().optional() })

it.each<[string, StandardSchemaV1, unknown]>([
  ['zod', N.extend({ lines: z.array(N) }), { n: 1, lines: [{ n: 2 }] }],
  ['valibot, asynchronously', v.objectAsync({ n: v.number() }), { n: 1 }],
  ['arktype', type({ '+': 'delete', n: 'number' }), { n: 1 }],
  ['a transformed field', z.object({ n: z.number().transform((n) => n * 100) }), { n: 1 }],
  ['a date and a default', z.object({ n: z.coerce.date(), m: z.number().default(1) }), { n: 1 }],
  ['a schema that keeps all fields', v.looseObject({}), ROW],
  ['a renamed field', BOTH.transform(({ n, hash }) => ({ n, other: hash })), { n: 1, hash: 'secret' }],
  [
    'a result with private fields',
    BOTH.transform(({ hash }) => ({ n: new Opaque(hash) })),
    { n: 1, hash: 'secret' },
  ],
  ['a renamed field and a stripped one', N.transform(({ n }) => ({ m: n })), { n: 1 }],
  [
    'a renamed list',
    z.object({ lines: z.array(N) }).transform(({ lines }) => ({ all: lines })),
    { lines: [{ n: 2 }] },
  ],
  [
    'valibot and a renamed field',
    v.pipe(
      v.object({ n: v.number() }),
      v.transform(({ n }) => ({ m: n })),
    ),
    { n: 1 },
  ],
  ['a random default', N.extend({ id: z.number().default(Math.random) }), { n: 1 }],
  ['a class as the result', N.transform((data) => new Opaque(data)), { n: 1 }],
  ['a number as the result', N.transform(({ n }) => n), { n: 1 }],
  [
    'a class as a field',
    z.object({ lines: z.array(N.transform((line) => new Opaque(line))) }),
    { lines: [{ n: 2 }] },
  ],
  ['a step that renames all fields', z.preprocess(shouting, z.object({ N: z.number() })), { n: 1 }],
  [
    'a result that lists the fields',
    z.any().transform((row) => Object.keys(row)),
    { n: null, hash: null, lines: null },
  ],
  [
    'a renamed field that is passed through',
    z.object({ lines: z.any() }).transform(({ lines }) => ({ all: lines })),
    { lines: ROW.lines },
  ],
  ['a class that hides unread data', z.any().transform((row) => new Opaque(row)), ROW],
])('publish stores only the event fields that the schema needs, with %s', async (_, schema, data) => {
  const definition = { events: { e: schema }, key: () => 'k' }
  const encoded = db.hf.topic('t', { ...definition, encode: (event) => ({ value: JSON.stringify(event) }) })
  for (const topic of [db.hf.topic('t', definition), encoded]) {
    await db.hf.transaction((tx) => topic.publish(tx, 'e', ROW))
    const rows = await db.query<{ payload: string }>('delete from holdfast_outbox returning payload')
    expect(rows.map(({ payload }) => JSON.parse(payload).data)).toEqual([data])
  }
})

class User {
  id = 1
  hash = 'secret'
}

/** Like Joi with `stripUnknown`, this schema returns a copy that has the prototype of its input. */
const keeping = (...names: string[]) =>
  z.any().transform((given) => {
    const kept = Object.fromEntries(names.map((name) => [name, given[name]]))
    return Object.setPrototypeOf(kept, Object.getPrototypeOf(given))
  })

it('never passes encode a class instance with a field that the schema has stripped', async () => {
  const encode = ({ data }: { data: unknown }) => ({ value: JSON.stringify(data) })
  const publish = (user: StandardSchemaV1, given: object) =>
    db.hf
      .topic('t', { events: { e: z.object({ user: user as z.ZodType }) }, key: () => 'k', encode })
      .publish(db.hf, 'e', { user: given })
  await expect(publish(keeping('id'), new User())).rejects.toMatchObject({
    code: 'PAYLOAD_INVALID',
    message: expect.stringMatching(/an instance of User; copy its fields into a plain object/),
  })
  await publish(keeping('id'), { ...new User() })
  await publish(keeping('id', 'hash'), new User())
  await publish(z.instanceof(User), new User())
  const rows = await db.query<{ payload: string }>('delete from holdfast_outbox returning payload')
  expect(rows.map(({ payload }) => JSON.parse(payload).user.hash)).toEqual([undefined, 'secret', 'secret'])
})
