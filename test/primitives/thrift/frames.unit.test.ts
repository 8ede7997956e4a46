import { expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import { decodeThriftMessage, encodeThriftMessage, KIND } from '../../../src/primitives/thrift/binary.ts'
import { Frames, inTransport } from '../../../src/primitives/thrift/frames.ts'
import { health, startWork } from '../../../src/primitives/thrift/idl.ts'

it('finds the same frames however the stream is split', async () => {
  const bodies = fc.array(fc.uint8Array({ maxLength: 255 }).map((bytes) => Buffer.from(bytes)))
  await fc.assert(
    fc.property(
      bodies,
      fc.iterator(fc.integer({ min: 1, max: 30 }), { minLength: Infinity }),
      (sent, sizes) => {
        let stream = Buffer.concat(sent.flatMap((body) => [Buffer.from([0, 0, 0, body.length]), body]))
        const frames = new Frames()
        const found: Buffer[] = []
        for (const size of sizes) {
          if (stream.length === 0) break
          frames.push(stream.subarray(0, size))
          stream = stream.subarray(size)
          for (let frame = frames.next(255); frame !== undefined; frame = frames.next(255)) found.push(frame)
        }
        expect(found).toEqual(sent)
      },
    ),
  )
})

it('finds buffered and framed messages however the stream is split', async () => {
  const header = { name: 'startWork', kind: KIND.call, sequence: 1 }
  const plain = encodeThriftMessage(header, startWork.args, { name: 'é', id: '' })
  // An unknown field: a map from a string to a list of structs.
  const map = Buffer.from('0d00630b0f00000001000000016b0c0000000202000101000000', 'hex')
  const nested = Buffer.concat([plain.subarray(0, -1), map])
  nested.writeUInt32BE(nested.length - 4)
  const message = fc.tuple(fc.constantFrom(plain, nested), fc.constantFrom('buffered', 'framed'))
  await fc.assert(
    fc.property(fc.array(message), fc.integer({ min: 1, max: 90 }), (sent, size) => {
      const stream = Buffer.concat(sent.map(([frame, transport]) => inTransport(frame, transport)))
      const frames = new Frames()
      const found: unknown[] = []
      for (let at = 0; at < stream.length; at += size) {
        frames.push(stream.subarray(at, at + size))
        for (let one = frames.next(255); one !== undefined; one = frames.next(255))
          found.push([one, frames.transport])
      }
      expect(found).toEqual(sent.map(([frame, transport]) => [frame.subarray(4), transport]))
    }),
  )
})

const start = encodeThriftMessage({ name: 'a', kind: KIND.call, sequence: 1 }, health.args, {}).subarray(
  4,
  -1,
)

it.each([
  ['a long string', '0b00637fffffff', /more than 4096 bytes/],
  ['a long list', `0f0063027fffffff${'00'.repeat(5_000)}`, /more than 4096 bytes/],
  ['a list whose elements occupy no bytes', '0f0063007fffffff', /unknown type/],
  ['deep nesting', '0c0063'.repeat(100), /nested too deeply/],
])('rejects a buffered message with %s', (_, hex, message) => {
  const frames = new Frames()
  frames.push(Buffer.concat([start, Buffer.from(hex, 'hex')]))
  expect(() => frames.next(4_096)).toThrow(message)
})

it.each(['buffered', 'framed'] as const)('names strict_write if a %s reply has no version', (transport) => {
  const reply = Buffer.from('\0\0\0\x10\0\0\0\x06charge\x02\0\0\0\x01\0', 'latin1')
  const frames = new Frames()
  frames.push(inTransport(reply, transport))
  expect(() => decodeThriftMessage(frames.next(255) as Buffer)).toThrow(/strict_write=True/)
})
