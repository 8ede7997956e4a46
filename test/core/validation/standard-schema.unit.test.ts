import { inspect } from 'node:util'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type HoldfastError, isHoldfastError } from '../../../src/core/errors/errors.ts'
import { checkSchema, type StandardSchemaV1 } from '../../../src/core/validation/standard-schema.ts'

const SCHEMAS: Record<string, StandardSchemaV1> = {
  zod: z.object({
    lines: z.array(z.object({ count: z.number(), card: z.literal('visa'), note: z.string() })),
  }),
  valibot: v.object({
    lines: v.array(v.object({ count: v.number(), card: v.literal('visa'), note: v.string() })),
  }),
  arktype: type({ lines: type({ count: 'number', card: "'visa'", note: 'string' }).array() }),
}

describe.each(Object.entries(SCHEMAS))('a schema of %s', (_library, schema) => {
  it('returns a valid value', async () => {
    const value = { lines: [{ count: 1, card: 'visa', note: '' }] }
    expect(await checkSchema('payload', schema, value)).toEqual(value)
  })

  it('names each invalid field, and keeps its value out of logs', async () => {
    const check = async () =>
      checkSchema('payload', schema, { lines: [{ count: 'confidential', card: 'confidential' }] })
    const error: unknown = await check().catch((thrown) => thrown)
    expect(isHoldfastError(error, 'PAYLOAD_INVALID')).toBe(true)
    const { issues } = (error as HoldfastError<'PAYLOAD_INVALID'>).details
    expect(Object.fromEntries(issues.map(({ path, message }) => [path, message]))).toEqual({
      '$.lines[0].count': expect.stringMatching(
        /^a string that does not fit the schema \(expected (a )?number\)$/,
      ),
      '$.lines[0].card': expect.stringMatching(
        /^a string that does not fit the schema( \(expected "visa"\))?$/,
      ),
      '$.lines[0].note': 'not given',
    })
    for (const { detail } of issues) expect(detail).toMatch(/\w/)
    expect(inspect(error, { depth: 9 }) + JSON.stringify(error)).not.toContain('confidential')
  })
})

it("does not report an invalid field as missing if the schema's transform creates that field", () => {
  const schema = z
    .object({ price: z.number(), count: z.number() })
    .transform(({ price, count }) => ({ total: price * count }))
    .refine(({ total }) => total > 0, { path: ['total'], message: 'nothing to pay' })
  expect(() => checkSchema('payload', schema, { price: 0, count: 2 })).toThrow(
    expect.objectContaining({
      message: 'payload: $.total: not given',
      details: expect.objectContaining({ issues: [expect.objectContaining({ detail: 'nothing to pay' })] }),
    }),
  )
})

it('uses the path $ for an issue with the whole value', () => {
  const schema = z.string().refine(() => false, 'custom message')
  expect(() => checkSchema('payload of "a"', schema, 'x')).toThrow(
    expect.objectContaining({
      message: 'payload of "a": a string that does not fit the schema',
      details: expect.objectContaining({
        issues: [expect.objectContaining({ path: '$', detail: 'custom message' })],
      }),
    }),
  )
})
