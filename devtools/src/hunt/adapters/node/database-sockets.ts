/**
 * Redirects connections to PostgreSQL to the proxy, whatever the driver and wherever the address was configured.
 * A connection is recognized by its first bytes, before they are sent.
 */
import type { Socket } from 'node:net'
import { NOTE_MESSAGE, type ServerAddress } from '../../model.ts'
import { message } from '../../proxy/messages.ts'
import type { Note } from '../../proxy/session.ts'
import type { Adapter, Any } from './adapter.ts'

/**
 * The upper 16 bits of the code in a client's first message: 3 for a login with protocol version 3, and 1234 for a
 * request to use TLS or to cancel a statement.
 */
const GREETINGS = [3, 1234]
/** The types of the messages with which a client begins a statement: Parse, Bind and Query. */
const STARTS_STATEMENT = 'PBQ'

export function bytesOf([isList, data, encoding]: Any[]): Buffer {
  const parts: Any[] = isList ? data : [{ chunk: data, encoding }]
  return Buffer.concat(
    parts.map((one) => (typeof one.chunk === 'string' ? Buffer.from(one.chunk, one.encoding) : one.chunk)),
  )
}

export function isPostgresGreeting(bytes: Buffer): boolean {
  return bytes.length >= 8 && bytes.readInt32BE() === bytes.length && GREETINGS.includes(bytes.readInt16BE(4))
}

export class DatabaseSockets {
  readonly #adapter: Adapter
  readonly #ports = new Map<string, Promise<number>>()
  /** For each redirected socket, how many bytes of its current message the driver has yet to write. */
  readonly #missing = new WeakMap<Socket, number>()

  constructor(adapter: Adapter) {
    this.#adapter = adapter
  }

  has(socket: Socket): boolean {
    return this.#missing.has(socket)
  }

  /**
   * Reconnects the same socket object to the proxy. The second `connect` and `ready` events are hidden from the driver.
   */
  async redirect(socket: Any, target: string): Promise<void> {
    const [, host = '', port] = /^(.*)(?:\/\.s\.PGSQL\.|:)(\d+)$/.exec(target) ?? []
    const address: ServerAddress = { host, port: Number(port) }
    const routed = this.#ports.get(target) ?? this.#adapter.channel.call<number>('route', address)
    this.#ports.set(target, routed)
    this.#missing.set(socket, 0)
    const proxyPort = await routed
    if (socket.destroyed) return
    const hasRef = socket._handle.hasRef()
    socket._handle.close()
    socket._handle = null
    await new Promise<void>((resolve) => {
      const { emit } = socket
      socket.emit = (event: string, ...args: unknown[]) => {
        if (event === 'ready') resolve(void Reflect.deleteProperty(socket, 'emit'))
        return event === 'connect' || event === 'ready' || emit.call(socket, event, ...args)
      }
      socket.connect(proxyPort, '127.0.0.1')
    })
    socket._handle?.setNoDelay(true)
    if (!hasRef) socket.unref()
    socket._read()
  }

  /**
   * Returns the bytes to write. If they begin a statement, prepends a `Note`, which tells the proxy who has sent it.
   * Nothing is inserted in the middle of a message.
   */
  annotated(socket: Socket, bytes: Buffer): Buffer {
    let at = this.#missing.get(socket) ?? 0
    const startsStatement = at === 0 && STARTS_STATEMENT.includes(bytes.toString('latin1', 0, 1))
    if (isPostgresGreeting(bytes)) return bytes
    while (at < bytes.length)
      at += at + 5 > bytes.length ? Number.POSITIVE_INFINITY : 1 + bytes.readUInt32BE(at + 1)
    this.#missing.set(socket, at - bytes.length)
    const note: Note | undefined = startsStatement ? this.#adapter.note(socket) : undefined
    return note === undefined ? bytes : Buffer.concat([message(NOTE_MESSAGE, JSON.stringify(note)), bytes])
  }
}
