import { DEPTH_MAX, FIXED_BYTES, ID, malformedFrame } from './binary.ts'

/** `framed` puts the length before each message. `buffered`, the default of ThriftPy, does not. */
export type Transport = 'buffered' | 'framed'

const EMPTY = Buffer.alloc(0)
/**
 * The first byte of a message in the binary protocol. It cannot be confused with the start of a frame's
 * length, because that length would be at least 2 GB.
 */
const BINARY = 0x80

/** Returns the bytes to send for a result of `encodeThriftMessage`. */
export function inTransport(frame: Buffer, transport: Transport): Buffer {
  return transport === 'framed' ? frame : frame.subarray(4)
}

/**
 * Splits a stream into Thrift messages, and detects the transport of each. Allocates memory only as bytes
 * arrive, regardless of the lengths that a message claims.
 */
export class Frames {
  /** The transport of the latest message. */
  transport: Transport = 'framed'
  /** True if the latest message uses the compact protocol. */
  isCompact = false
  #buffer: Buffer = EMPTY
  #bytes = 0
  /** Walks through a buffered message. It keeps its place between chunks, so each byte is visited once. */
  #scan: Scan | undefined
  /** The end of the bytes that the scan has requested. */
  #end = 0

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
   * Returns the next message without a length prefix, or undefined if the message is incomplete.
   * @throws THRIFT_MALFORMED
   */
  next(limitBytes: number): Buffer | undefined {
    if (this.#bytes < 4) return undefined
    const first = this.#buffer.readUInt8()
    this.transport = first === BINARY || first === COMPACT ? 'buffered' : 'framed'
    this.isCompact = first === COMPACT
    if (first === BINARY) return this.#nextBuffered(limitBytes)
    const end = 4 + this.#buffer.readUInt32BE()
    if (end - 4 > limitBytes) throw malformedFrame(OTHER_PROTOCOLS[first] ?? tooLarge(limitBytes))
    if (end > this.#bytes) return undefined
    this.isCompact = end > 4 && this.#buffer[4] === COMPACT
    return this.#take(4, end)
  }

  #nextBuffered(limitBytes: number): Buffer | undefined {
    this.#scan ??= scanMessage((back, length) => this.#buffer.readUIntBE(this.#end - back, length))
    while (this.#end <= this.#bytes) {
      const step = this.#scan.next()
      if (step.done) return this.#take(0, this.#end)
      this.#end += step.value
      if (this.#end > limitBytes) throw malformedFrame(tooLarge(limitBytes))
    }
    return undefined
  }

  #take(start: number, end: number): Buffer {
    const message = this.#buffer.subarray(start, end)
    this.#bytes -= end
    this.#buffer = this.isEmpty ? EMPTY : this.#buffer.subarray(end)
    this.#scan = undefined
    this.#end = 0
    return message
  }
}

const COMPACT = 0x82
const USE_BINARY = "use the binary protocol (TBinaryProtocolFactory, ThriftPy's default)"

/** Maps the first byte of a message in an unsupported protocol to an explanation for the error message. */
const OTHER_PROTOCOLS: Readonly<Record<number, string>> = {
  [COMPACT]: `it uses the compact protocol; ${USE_BINARY}`,
  91: `it uses a JSON protocol; ${USE_BINARY}`,
  22: 'it begins a TLS handshake; use TLS on both sides or on neither',
  21: 'it is a TLS alert; use TLS on both sides or on neither',
  71: 'it is an HTTP request; use a Thrift client on a plain socket',
  80: 'it is an HTTP request; use a Thrift client on a plain socket',
  72: 'it is an HTTP response; use the port of a Thrift server, or an http:// URL',
}

/** Encodes a TApplicationException in the compact protocol, so that such a client can read the remedy. */
export function compactException(message: string, transport: Transport): Buffer {
  const text = Buffer.from(message).subarray(0, 127)
  // The length, the header of an exception without a name, and field 1 as a string.
  const start = [0, 0, 0, text.length + 7, COMPACT, 0x61, 0, 0, 0x18, text.length]
  return inTransport(Buffer.concat([Buffer.from(start), text, Buffer.from([ID.stop])]), transport)
}

function tooLarge(limitBytes: number): string {
  return `it has more than ${limitBytes} bytes`
}

/** A parser that yields how many more bytes it needs, and is resumed when they have arrived. */
type Scan = Generator<number, void, void>
/** Reads an unsigned number that begins `back` bytes before the end of the requested bytes. */
type Peek = (back: number, length: number) => number

function* scanMessage(peek: Peek): Scan {
  yield 4 // version and kind
  yield* scanValue(peek, ID.string, 0)
  yield 4 // sequence number
  yield* scanValue(peek, ID.struct, 0)
}

function* scanValue(peek: Peek, id: number, depth: number): Scan {
  if (depth > DEPTH_MAX) throw malformedFrame('it is nested too deeply')
  const bytes = FIXED_BYTES[id]
  if (bytes !== undefined) yield bytes
  else if (id === ID.string) {
    yield 4
    yield peek(4, 4)
  } else if (id === ID.struct) {
    for (yield 1; peek(1, 1) !== ID.stop; yield 1) {
      yield 2
      yield* scanValue(peek, peek(3, 1), depth + 1)
    }
  } else if (id === ID.map || id === ID.set || id === ID.list) yield* scanMembers(peek, id, depth)
  else throw malformedFrame('a value has an unknown type')
}

function* scanMembers(peek: Peek, id: number, depth: number): Scan {
  yield id === ID.map ? 6 : 5
  const members = id === ID.map ? [peek(6, 1), peek(5, 1)] : [peek(5, 1)]
  for (let left = peek(4, 4); left > 0; left--)
    for (const member of members) yield* scanValue(peek, member, depth + 1)
}
