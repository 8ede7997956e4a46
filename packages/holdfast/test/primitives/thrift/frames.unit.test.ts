import fc from 'fast-check'
import { expect, it } from 'vitest'
import { Frames } from '../../../src/primitives/thrift/frames.ts'

it('finds the same frames however the stream is split', () => {
  const bodies = fc.array(fc.uint8Array({ maxLength: 255 }).map((bytes) => Buffer.from(bytes)))
  fc.assert(
    fc.property(bodies, fc.infiniteStream(fc.integer({ min: 1, max: 30 })), (sent, sizes) => {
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
    }),
  )
})
