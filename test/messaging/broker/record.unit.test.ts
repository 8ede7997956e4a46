import { expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import { parseJsonWithBigints, withExponents } from '../../../src/messaging/bigint-json.ts'
import { brokerRecordOf, contentOf } from '../../../src/messaging/broker/record.ts'
import { toStorableMessage } from '../../../src/messaging/inbox/received-message.ts'

// fast-check's own unit 'binary' has the same characters, but needs seconds to build its table.
const character = fc
  .oneof(fc.integer({ min: 0, max: 0xd7ff }), fc.integer({ min: 0xe000, max: 0x10ffff }))
  .map((codePoint) => String.fromCodePoint(codePoint))
const bytes = fc.option(
  fc
    .oneof(fc.uint8Array(), fc.string({ unit: character }), fc.constantFrom('', 'null', 'k'.repeat(300)))
    .map((one) => Buffer.from(one)),
)
const name = fc.constantFrom('a', 'b', '', '1', 'a\0', '__proto__', 'holdfast-record', 'holdfast-routing-key')

it('stores any record as text, and restores its exact bytes', async () => {
  await fc.assert(
    fc.property(bytes, bytes, fc.array(fc.tuple(name, bytes)), (key, value, headers) => {
      const message = toStorableMessage({
        id: 'i',
        topic: 't',
        publishedAtMs: 0,
        ...contentOf({ key, value, headers }),
      })
      const stored = JSON.stringify(message)
      expect(stored).not.toMatch(/(?<!\\)\\u0000/)
      expect(message.key ?? 'k').toMatch(/^.{1,200}$/su)
      const restored = brokerRecordOf(JSON.parse(stored))
      expect([restored.key, restored.value, restored.rawHeaders]).toEqual([key, value, headers])
    }),
    { numRuns: 1_000 },
  )
})

it('parses large integers exactly, and everything else as JSON.parse does', async () => {
  expect(
    parseJsonWithBigints(
      '{"a\\"":[-9007199254740993,9007199254740991,"12345678901234567890",0.12345678901234567890]}',
    ),
  ).toEqual({
    'a"': [-9007199254740993n, 9007199254740991, '12345678901234567890', Number('0.12345678901234567890')],
  })
  expect(parseJsonWithBigints('{12345678901234567890:1}')).toBeUndefined()
  const large = fc.oneof(fc.jsonValue(), fc.double({ min: 2 ** 52, max: 1e22, noNaN: true }))
  await fc.assert(
    fc.property(fc.array(large), (value) => {
      const json = JSON.stringify(value)
      expect(parseJsonWithBigints(withExponents(json))).toEqual(JSON.parse(json))
    }),
  )
})
