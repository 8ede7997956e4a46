import { EventEmitter } from 'node:events'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { BorrowedClient } from '../engine/borrowed-client.ts'
import { type DriverCallback, fieldsOf, isStream, textOf } from '../engine/driver-statement.ts'

type SendQuery = (config: unknown, values?: unknown) => Promise<unknown>

interface Escaping {
  escapeIdentifier(text: string): string
  escapeLiteral(text: string): string
}

/**
 * A connection that is lent to pg or Drizzle. It acts both as a `pg` client and as a pool that contains only
 * this client. The driver's results and errors are passed on unchanged. Statements go through the
 * transaction's queue, so they run after BEGIN and never after the transaction has ended.
 */
export class PostgresBorrowedClient extends EventEmitter {
  readonly readyForQuery = true
  readonly #borrowed: BorrowedClient
  readonly #client: Escaping
  readonly #send: SendQuery

  constructor(borrowed: BorrowedClient, client: object, send: SendQuery) {
    super()
    this.#borrowed = borrowed
    this.#client = client as Escaping
    this.#send = send
  }

  query(config: unknown, ...rest: unknown[]): Promise<unknown> | undefined {
    if (isStream(config))
      throw new HoldfastError('UNSUPPORTED', {
        reason: 'tx cannot run streams; use DECLARE and FETCH',
      })
    const callback =
      typeof rest.at(-1) === 'function' ? (rest.pop() as DriverCallback) : fieldsOf(config).callback
    const sent = this.#borrowed.owner.statement(() => {
      const text = textOf(config) as string
      const failed = (error: unknown): never => {
        this.#borrowed.failed(text)
        throw error
      }
      const replaced = this.#borrowed.replace(text)
      if (replaced === undefined)
        return this.#send(
          fieldsOf(config).callback ? { ...fieldsOf(config), callback: undefined } : config,
          rest[0],
        ).catch(failed)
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
