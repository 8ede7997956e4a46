import { EventEmitter } from 'node:events'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { BorrowedClient } from '../engine/borrowed-client.ts'
import type { Foreign } from '../orm/watch.ts'

type SendQuery = (config: unknown, values?: unknown) => Promise<unknown>

/**
 * A connection that is lent to pg or Drizzle. It acts both as a `pg` client and as a pool that contains only
 * this client. The driver's results and errors are passed on unchanged. Statements go through the
 * transaction's queue, so they run after BEGIN and never after the transaction has ended.
 */
export class PostgresBorrowedClient extends EventEmitter {
  readonly readyForQuery = true
  readonly #borrowed: BorrowedClient
  readonly #client: Foreign
  readonly #send: SendQuery

  constructor(borrowed: BorrowedClient, client: Foreign, send: SendQuery) {
    super()
    this.#borrowed = borrowed
    this.#client = client
    this.#send = send
  }

  query(config: Foreign, ...rest: Foreign[]): Promise<unknown> | undefined {
    if (typeof config?.submit === 'function')
      throw new HoldfastError('UNSUPPORTED', {
        reason: 'tx cannot run streams; use DECLARE and FETCH',
      })
    const callback = typeof rest.at(-1) === 'function' ? rest.pop() : config?.callback
    const sent = this.#borrowed.owner.statement(() => {
      const text = config?.text ?? config
      const failed = (error: unknown): never => {
        this.#borrowed.failed(text)
        throw error
      }
      const replaced = this.#borrowed.replace(text)
      if (replaced === undefined)
        return this.#send(config?.callback ? { ...config, callback: undefined } : config, rest[0]).catch(
          failed,
        )
      return this.#send(replaced).then(
        (result) => (Array.isArray(result) ? result[0] : result),
        (error) => {
          this.#borrowed.hasBegun = true // the library sends ROLLBACK next
          failed(error)
        },
      )
    })
    if (callback === undefined) return sent
    sent.then((result) => callback(null, result), callback)
    return undefined
  }

  getTransactionStatus(): string {
    return 'T'
  }

  escapeIdentifier(text: string): string {
    return this.#client.escapeIdentifier(text)
  }

  escapeLiteral(text: string): string {
    return this.#client.escapeLiteral(text)
  }

  async connect(): Promise<this> {
    return this
  }

  /** `release` and `end` do nothing, because Holdfast owns the connection. */
  release(): void {}

  async end(): Promise<void> {}
}
