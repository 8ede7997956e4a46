/**
 * Reads and writes the messages of PostgreSQL's protocol, version 3.
 * @see https://www.postgresql.org/docs/current/protocol-message-formats.html
 */

/** PostgreSQL's own limit on the size of a message. */
const MAX_MESSAGE_BYTES = 2 ** 30

export function int32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeInt32BE(value)
  return bytes
}

export function message(type: string, ...parts: readonly (string | Buffer)[]): Buffer {
  const body = parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part))
  const length = body.reduce((sum, part) => sum + part.length, 4)
  return Buffer.concat([Buffer.from(type), int32(length), ...body])
}

export function typeOf(bytes: Buffer | undefined): string {
  return bytes === undefined ? '?' : String.fromCharCode(bytes[0] as number)
}

export function errorMessage(error: unknown, severity: 'ERROR' | 'FATAL'): Buffer {
  const { code = '', message: text } = error as { code?: string; message: string }
  const state = /^[0-9A-Z]{5}$/.test(code) ? code : '08006'
  return message('E', `S${severity}\0V${severity}\0C${state}\0M${text}\0\0`)
}

export function malformed(what: string): Error {
  return Object.assign(new Error(`malformed PostgreSQL traffic: ${what}`), { code: '08P01' })
}

/** Reads the fields of one message. Throws if the message ends early. */
export class Reader {
  readonly #bytes: Buffer
  #at: number

  constructor(bytes: Buffer, at = 5) {
    this.#bytes = bytes
    this.#at = at
  }

  take(count: number): Buffer {
    if (count < 0 || this.#at + count > this.#bytes.length) throw malformed('a message ends inside a field')
    this.#at += count
    return this.#bytes.subarray(this.#at - count, this.#at)
  }

  text(): string {
    const bytes = this.take(this.#bytes.indexOf(0, this.#at) - this.#at)
    this.#at += 1
    return bytes.toString()
  }

  int16 = (): number => this.take(2).readUInt16BE()
  int32 = (): number => this.take(4).readInt32BE()

  value = (): Buffer | null => {
    const length = this.int32()
    return length < 0 ? null : this.take(length)
  }

  list<T>(item: () => T): T[] {
    return Array.from({ length: this.int16() }, item)
  }

  rest(): Buffer {
    return this.#bytes.subarray(this.#at)
  }
}

/** Cuts a stream into messages. */
export class Splitter {
  #chunks: Buffer[] = []
  #bytes = 0

  add(chunk: Buffer): void {
    this.#chunks.push(chunk)
    this.#bytes += chunk.length
  }

  /**
   * Returns the next message if it is complete. Pass false for a client's startup messages, which have no type byte.
   */
  next(hasType = true): Buffer | undefined {
    const start = hasType ? 1 : 0
    if (this.#bytes < start + 4) return undefined
    const length = this.#first(start + 4).readInt32BE(start)
    if (hasType ? length < 4 || length > MAX_MESSAGE_BYTES : length < 8 || length > 10_000)
      throw malformed(`a message claims to have ${length} bytes`)
    if (this.#bytes < start + length) return undefined
    const first = this.#first(start + length)
    if (first.length === start + length) this.#chunks.shift()
    else this.#chunks[0] = first.subarray(start + length)
    this.#bytes -= start + length
    return first.subarray(0, start + length)
  }

  #first(bytes: number): Buffer {
    if ((this.#chunks[0] as Buffer).length < bytes) this.#chunks = [Buffer.concat(this.#chunks)]
    return this.#chunks[0] as Buffer
  }
}
