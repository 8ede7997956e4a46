import { malformedFrame } from './binary.ts'

const EMPTY = Buffer.alloc(0)

/**
 * Splits a stream into Thrift frames. Allocates memory only as bytes arrive, regardless of the length that a
 * frame's header claims.
 */
export class Frames {
  #buffer: Buffer = EMPTY
  #bytes = 0

  get isEmpty(): boolean {
    return this.#bytes === 0
  }

  push(chunk: Buffer): void {
    const bytes = this.#bytes + chunk.length
    if (this.isEmpty) this.#buffer = chunk
    else {
      // Doubling the buffer keeps the copying cost linear, even if a frame arrives byte by byte.
      if (bytes > this.#buffer.length) this.#buffer = Buffer.concat([this.#buffer], bytes * 2)
      chunk.copy(this.#buffer, this.#bytes)
    }
    this.#bytes = bytes
  }

  /**
   * Returns the next frame without its length prefix, or undefined if the frame is incomplete.
   * @throws THRIFT_MALFORMED
   */
  next(limitBytes: number): Buffer | undefined {
    if (this.#bytes < 4) return undefined
    const end = 4 + this.#buffer.readUInt32BE()
    if (end - 4 > limitBytes)
      throw malformedFrame(`it has more than ${limitBytes} bytes, or the transport is not framed`)
    if (end > this.#bytes) return undefined
    const frame = this.#buffer.subarray(4, end)
    this.#bytes -= end
    this.#buffer = this.isEmpty ? EMPTY : this.#buffer.subarray(end)
    return frame
  }
}
