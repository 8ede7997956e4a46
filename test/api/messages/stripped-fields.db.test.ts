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
const BOTH = N.extend({ hash: z.string().optional() })

it.each<[string, StandardSchemaV1, unknown]>([
  ['zod', N.extend({ lines: z.array(N) }), { n: 1, lines: [{ n: 2 }] }],
  ['valibot, asynchronously', v.objectAsync({ n: v.number() }), { n: 1 }],
  ['arktype', type({ '+': 'delete', n: 'number' }), { n: 1 }],
  ['a transformed field', z.object({ n: z.number().transform((n) => n * 100) }), { n: 1 }],
  ['a date and a default', z.object({ n: z.coerce.date(), m: z.number().default(1) }), { n: 1 }],
  ['a schema that keeps all fields', v.looseObject({}), ROW],
  ['a renamed field', BOTH.transform(({ n, hash }) => ({ n, other: hash })), ROW],
  ['a result with private fields', BOTH.transform(({ hash }) => ({ n: new Opaque(hash) })), ROW],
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
