import type { BeginOptions } from '../engine/engine.ts'
import { setIdleLimit } from '../transaction/idle-limit.ts'
import { setLabel } from '../transaction/label.ts'
import type { PgClientLike, PgPoolLike, PgResultLike } from './postgres-client.ts'
import { type OnProgress, sendTogether, statementOfCall } from './postgres-pipeline.ts'
import type { PgStatement } from './postgres-statements.ts'

/**
 * Sends the BEGIN of one transaction to PostgreSQL. For SQLite, see `../sqlite/sqlite-session.ts`.
 *
 * BEGIN is delayed until the first statement. This saves a round trip, and a transaction without statements sends
 * nothing. The transaction's idle limit is sent with BEGIN, unless COMMIT is in the same round trip.
 *
 * `store.read` and `store.autocommit` do not send BEGIN. If Holdfast joins a transaction, the application's
 * library has already sent BEGIN.
 */
export class DelayedBegin {
  readonly #pool: PgPoolLike
  readonly #client: PgClientLike
  readonly #control: {
    readonly before: string
    readonly settings: readonly string[]
    readonly after: undefined
  }
  #isSent = false

  constructor(
    pool: PgPoolLike,
    client: PgClientLike,
    { isolation, readOnly, idleLimit, label }: BeginOptions,
  ) {
    const level = isolation === undefined ? '' : ` isolation level ${isolation.replace('-', ' ')}`
    this.#pool = pool
    this.#client = client
    this.#control = {
      before: `begin${level}${readOnly ? ' read only' : ''}`,
      settings: label ? [...setIdleLimit(idleLimit), ...setLabel(label, client)] : setIdleLimit(idleLimit),
      after: undefined,
    }
  }

  get #text(): string {
    return [this.#control.before, ...this.#control.settings].join('; ')
  }

  get isSent(): boolean {
    return this.#isSent
  }

  /** Sends BEGIN and the first statement, in one round trip if the driver allows it. */
  sendWith(statement: PgStatement): Promise<PgResultLike> {
    const together = sendTogether(this.#pool, this.#client, statement, this.#control)
    if (together === undefined) return this.sendAlone().then(() => this.#client.query(statement))
    this.#isSent = true
    return together
  }

  /**
   * Sends BEGIN and a statement of the application in one round trip. This works only for a plain statement
   * with parameters, because pg uses the extended protocol for those anyway. For any other arguments of
   * `client.query`, it sends nothing and returns undefined.
   *
   * The driver may reject the statement before or after it has sent BEGIN. BEGIN is then sent again, which at worst
   * causes a warning. `onNotBegun` is called if that fails too.
   */
  sendWithLent(
    config: unknown,
    given: unknown,
    onNotBegun: (error: Error) => void,
  ): Promise<PgResultLike> | undefined {
    const statement = statementOfCall(config, given)
    if (statement === undefined || statement.values.length === 0) return undefined
    let hasBegun = false
    const onProgress: OnProgress = (left) => {
      hasBegun = left <= 1
    }
    const together = sendTogether(this.#pool, this.#client, statement, this.#control, onProgress)
    this.#isSent = together !== undefined
    return together?.catch(async (error: Error) => {
      if (!hasBegun) await this.#client.query(this.#text).catch(() => onNotBegun(error))
      throw error
    })
  }

  /**
   * Sends BEGIN (unless it was already sent) and several statements in one round trip, and returns their results.
   * If the driver cannot combine them, sends nothing and returns undefined.
   */
  sendAll(statements: readonly PgStatement[]): Promise<PgResultLike[]> | undefined {
    const before = this.#isSent ? undefined : this.#control.before
    const control = {
      ...this.#control,
      before,
      ahead: statements.slice(0, -1),
      returnsAll: true,
    }
    const together = sendTogether(this.#pool, this.#client, statements.at(-1) as PgStatement, control)
    if (together !== undefined) this.#isSent = true
    return together?.then((results) => [results].flat())
  }

  /** Sends only BEGIN. This is needed if the application sends the first statement through its library. */
  async sendAlone(): Promise<void> {
    if (!this.#isSent) await this.#client.query(this.#text)
    this.#isSent = true
  }

  /**
   * Sends BEGIN (unless it was already sent), the last statements and COMMIT in one round trip. If the driver
   * cannot combine them, sends nothing and returns undefined. `after` can replace COMMIT with PREPARE.
   */
  sendWithCommit(
    statements: readonly PgStatement[],
    after: string,
    onProgress?: OnProgress,
  ): Promise<PgResultLike> | undefined {
    const control = {
      before: this.#isSent ? undefined : this.#control.before,
      ahead: statements.slice(0, -1),
      after,
    }
    const together = sendTogether(
      this.#pool,
      this.#client,
      statements.at(-1) as PgStatement,
      control,
      onProgress,
    )
    if (together !== undefined) this.#isSent = true
    return together
  }
}
