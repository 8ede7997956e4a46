import type { Socket } from 'node:net'
import { createInterface } from 'node:readline'

export type Handlers = Readonly<Record<string, (argument: never) => unknown>>

interface ChannelMessage {
  readonly id?: number | undefined
  /** The name of the method to call. Undefined if the message is a reply. */
  readonly method?: string
  readonly value?: unknown
  readonly error?: string
}

const CLOSED = 'the application process has exited'

/**
 * Two-way remote calls between the `holdfast` process and its *adapter*, the code that it loads into one process of the
 * application. Messages are lines of JSON. The socket keeps a process alive only while it waits for a reply.
 */
export class AdapterChannel {
  readonly closed: Promise<unknown>
  /** True if the other side is a Node process. The Python and Ruby adapters make calls, but do not answer any. */
  isNode = false
  readonly #socket: Socket
  readonly #handlers: Handlers
  readonly #waiting = new Map<number | undefined, (reply: ChannelMessage) => void>()
  #calls = 0

  constructor(socket: Socket, handlers: Handlers) {
    this.#socket = socket.unref()
    this.#handlers = handlers
    this.closed = new Promise((resolve) => socket.on('close', resolve))
    // An error is always followed by `close`, which rejects the pending calls.
    socket.on('error', () => {})
    socket.on('close', () => {
      for (const settle of this.#waiting.values()) settle({ error: CLOSED })
    })
    createInterface({ input: socket })
      .on('error', () => {})
      // The last line may be incomplete if the other process was killed.
      .on('line', (line) => this.#receive(line).catch(() => socket.destroy()))
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed
  }

  notify(method: string, value: unknown): void {
    this.#send({ method, value })
  }

  call<T>(method: string, value?: unknown): Promise<T> {
    if (!this.isOpen) return Promise.reject(new Error(CLOSED))
    const id = ++this.#calls
    this.#socket.ref()
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, (reply) => {
        this.#waiting.delete(id)
        if (this.#waiting.size === 0) this.#socket.unref()
        if (reply.error === undefined) resolve(reply.value as T)
        else reject(new Error(reply.error))
      })
      this.#send({ id, method, value })
    })
  }

  async #receive(line: string): Promise<void> {
    const message: ChannelMessage = JSON.parse(line)
    const { id, method } = message
    if (method === undefined) return this.#waiting.get(id)?.(message)
    try {
      const value = await this.#handlers[method]?.(message.value as never)
      if (id !== undefined) this.#send({ id, value })
    } catch (error) {
      this.#send({ id, error: (error as Error)?.message ?? String(error) })
    }
  }

  #send(message: ChannelMessage): void {
    this.#socket.write(`${JSON.stringify(message)}\n`)
  }
}
