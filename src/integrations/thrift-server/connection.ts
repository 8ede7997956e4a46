/**
 * One client connection. It cycles through three states, each with a deadline that the client cannot extend:
 *
 * - reading: the client has `idleTimeoutMs` to start a request, and then `transferTimeoutMs` to complete it.
 * - working: one call runs, with a timeout that the session sets. The server keeps reading the socket to
 *   notice a disconnect. If another request arrives, reading pauses.
 * - writing: the kernel must accept the reply within `transferTimeoutMs`. So replies cannot accumulate if the
 *   client does not read them.
 *
 * The memory of a connection is therefore limited to one request, one reply and the socket's buffer.
 */

import type { Socket } from 'node:net'
import { errorText } from '../../core/errors/error-text.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { systemClock } from '../../core/time/clock.ts'
import { type Alarm, after } from '../../core/time/timer.ts'
import { encodeThriftMessage, KIND } from '../../primitives/thrift/binary.ts'
import { compactException, Frames, inTransport } from '../../primitives/thrift/frames.ts'
import { applicationException, PROTOCOL_ERROR } from '../../primitives/thrift/idl.ts'
import { type Service, ThriftSession } from './session.ts'

/**
 * How long the server waits for the client to close first. Closing a socket with unread bytes resets the
 * connection, and the client could lose the last reply.
 */
const CLOSE_LINGER_MS = 500

export class ServerConnection {
  /** Resolves when the socket is closed and the last call has ended. Never rejects. */
  readonly done: Promise<void>
  /** True until the client has sent a complete request and is authenticated. */
  isEvictable = true
  readonly #socket: Socket
  readonly #service: Service
  readonly #session: ThriftSession
  readonly #frames = new Frames()
  readonly #ending = new AbortController()
  readonly #closed = new AbortController()
  #wake: (() => void) | undefined

  constructor(socket: Socket, service: Service) {
    this.#socket = socket
    this.#service = service
    this.#session = new ThriftSession(service, socket.remoteAddress)
    socket.on('data', (chunk: Buffer) => this.#receive(chunk))
    for (const event of ['error', 'end', 'close']) socket.on(event, () => this.destroy())
    this.done = this.#serve()
  }

  /** Closes gracefully: interrupts a call that is waiting, and sends the last reply first. */
  finish(): void {
    if (this.#ending.signal.aborted) return
    const reason = 'it is closing the connection'
    this.#ending.abort(new HoldfastError('SERVER_UNAVAILABLE', { reason }, { outcome: 'not-applied' }))
    this.#wake?.()
  }

  destroy(): void {
    this.finish()
    this.#socket.destroy()
    this.#closed.abort(this.#ending.signal.reason)
  }

  async #serve(): Promise<void> {
    const session = this.#session
    const authentication = after(systemClock, this.#service.settings.transferTimeoutMs, () => {
      if (session.state !== 'authenticated') this.destroy()
    })
    try {
      while (session.state !== 'rejected') {
        const frame = await this.#read()
        if (frame === undefined) break
        const answering = session.answer(frame, this.#ending.signal)
        this.isEvictable = session.state !== 'authenticated'
        await this.#write(await answering)
        // Yield to the event loop, so that one busy client cannot starve other connections.
        await new Promise((resolve) => setImmediate(resolve))
      }
    } catch (error) {
      this.#refuse(error)
    }
    authentication.cancel()
    this.finish()
    this.#socket.resume().end()
    await systemClock.sleep(CLOSE_LINGER_MS, this.#closed.signal).catch(() => {})
    this.destroy()
  }

  #receive(chunk: Buffer): void {
    if (this.#ending.signal.aborted) return
    this.#frames.push(chunk)
    if (this.#wake === undefined) this.#socket.pause()
    this.#wake?.()
    this.#wake = undefined
  }

  /** Returns the next request, or undefined if the connection ends first. */
  async #read(): Promise<Buffer | undefined> {
    const { idleTimeoutMs, transferTimeoutMs } = this.#service.settings
    let deadline = this.#destroyAfter(idleTimeoutMs)
    let hasBegun = false
    try {
      while (!this.#ending.signal.aborted) {
        const frame = this.#frames.next(this.#session.maxPayloadBytes)
        if (frame === undefined || this.#frames.isEmpty) this.#socket.resume()
        if (frame !== undefined) return frame
        if (!hasBegun && !this.#frames.isEmpty) {
          hasBegun = true
          deadline.cancel()
          deadline = this.#destroyAfter(transferTimeoutMs)
        }
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
      }
      return undefined
    } finally {
      deadline.cancel()
    }
  }

  async #write(frame: Buffer): Promise<void> {
    const deadline = this.#destroyAfter(this.#service.settings.transferTimeoutMs)
    try {
      await orAbort(
        new Promise((resolve) => this.#socket.write(inTransport(frame, this.#frames.transport), resolve)),
        this.#closed.signal,
      )
    } finally {
      deadline.cancel()
    }
  }

  #refuse(error: unknown): void {
    if (this.#socket.destroyed) return
    this.#service.warn('closed a Thrift connection after an unreadable request', {
      client: this.#socket.remoteAddress,
      error,
    })
    if (!isHoldfastError(error, 'THRIFT_MALFORMED')) return
    if (this.#frames.isCompact) {
      this.#socket.write(compactException(errorText(error), this.#frames.transport))
      return
    }
    const header = { name: '', kind: KIND.exception, sequence: 0 }
    const frame = encodeThriftMessage(header, applicationException, {
      type: PROTOCOL_ERROR,
      message: errorText(error),
    })
    this.#socket.write(inTransport(frame, this.#frames.transport))
  }

  #destroyAfter(ms: number): Alarm {
    return after(systemClock, ms, () => this.destroy())
  }
}
