import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { BorrowedClient } from '../engine/borrowed-client.ts'
import type { BeginOptions, Session, Statement, StatementResult } from '../engine/engine.ts'
import { nameCall } from '../engine/name-call.ts'
import {
  isFromServer,
  isReadOnly,
  mayHaveEndedSession,
  readOnlyServer,
  refusesWrites,
} from '../engine/server-refusal.ts'
import { BY_INDEX, NO_JIT, PLAN_BY_INDEX, REPLAN, setLocally } from '../sql/planner.ts'
import type { PreparedEnd, Row } from '../store.ts'
import { awaitReply } from '../transaction/await-reply.ts'
import { DelayedBegin } from './postgres-begin.ts'
import { PostgresBorrowedClient } from './postgres-borrowed-client.ts'
import { cancelStatement } from './postgres-cancel.ts'
import type { PgClientLike, PgPoolLike, PgResultLike } from './postgres-client.ts'
import { detailsOfLoss, type RequestPhase } from './postgres-errors.ts'
import { sendTogether } from './postgres-pipeline.ts'
import { endPrepared } from './postgres-prepared.ts'
import { readCancelRisk, STANDBY_TIMEOUT_MS } from './postgres-standby.ts'
import {
  BACKEND_PID,
  type PgStatement,
  PostgresStatements,
  resultOf,
  type StatementOptions,
} from './postgres-statements.ts'

/**
 * Changes the planner's settings for the next statement, whose implicit transaction it shares. It must return
 * no row, because pg would add that row to the next statement's result.
 */
const SET_PLANNER = { before: `select where ${PLAN_BY_INDEX} is null`, after: undefined }
const SET_NO_JIT = { before: `select where ${setLocally(NO_JIT)} is null`, after: undefined }

/** Returns the settings for a statement that is its own transaction. */
function settingsFor(text: string): typeof SET_PLANNER | undefined {
  if (text.endsWith(BY_INDEX)) return SET_PLANNER
  return text.endsWith(REPLAN) ? SET_NO_JIT : undefined
}

function sendAlone(pool: PgPoolLike, client: PgClientLike, statement: PgStatement): Promise<PgResultLike> {
  const settings = settingsFor(statement.text)
  if (settings === undefined) return client.query(statement)
  // If the settings cannot be sent along, do not prepare the statement. Without them, PostgreSQL could
  // cache a plan that scans a small table, and keep using it after the table has grown.
  return sendTogether(pool, client, statement, settings) ?? client.query({ ...statement, name: undefined })
}

/**
 * Rethrows the error of a request that could have committed. Only a session that has survived proves the rejection,
 * so if the error leaves that open, this sends an empty statement, and reports a lost connection if it fails.
 */
async function rejectIfAlive(client: PgClientLike, error: unknown): Promise<never> {
  const { severity } = Object(error)
  const isClear = severity === 'FATAL' || (severity === 'ERROR' && !mayHaveEndedSession(error))
  if (isFromServer(error) && !isClear)
    await client.query(';').catch(() => Promise.reject(new Error('Connection terminated', { cause: error })))
  throw error
}

/**
 * One transaction on one pooled connection. This class sends COMMIT and ROLLBACK. It uses `DelayedBegin` to
 * send BEGIN together with the first statement.
 */
export class PostgresSession extends PostgresStatements implements Session {
  readonly #client: PgClientLike
  readonly #pool: PgPoolLike
  readonly #begin: DelayedBegin
  readonly #readOnly: boolean
  readonly #isAutocommitWrite: boolean
  readonly #health: ConnectionHealth
  readonly #leave: () => void
  readonly #isPipelined: boolean
  /** The statements that will share the next round trip of a pipelined transaction. */
  #batch: { readonly statements: Statement[]; readonly results: Promise<StatementResult[]> } | undefined
  #stale = false
  #mayHaveCommitted = false
  #committing: Promise<void> | undefined
  isStandbyInDoubt = false
  libraryError: unknown
  refusal: Error | undefined

  /** `leave` releases this transaction's permit to use the pool. */
  constructor(
    client: PgClientLike,
    pool: PgPoolLike,
    options: StatementOptions,
    begin: BeginOptions,
    leave: () => void,
  ) {
    const alone = begin.kind === 'statement'
    super(options, (statement) => {
      if (!this.#begin.isSent && !alone) return this.#begin.sendWith(statement)
      this.#mayHaveCommitted ||= alone && statement !== BACKEND_PID
      if (!alone) return client.query(statement)
      const sent = sendAlone(pool, client, statement)
      return begin.readOnly ? sent : sent.catch((error) => rejectIfAlive(client, error))
    })
    this.#client = client
    this.#pool = pool
    this.#begin = new DelayedBegin(pool, client, begin)
    this.#readOnly = begin.readOnly === true && !alone // a single statement has no BEGIN READ ONLY
    this.#isAutocommitWrite = alone && !begin.readOnly
    this.#health = healthOf(client)
    this.#leave = leave
    this.#isPipelined = begin.kind === 'pipeline'
  }

  override run(statement: Statement): Promise<StatementResult> {
    if (!this.#isPipelined) return super.run(statement)
    const statements = this.#batch?.statements ?? []
    this.#batch ??= { statements, results: this.enqueue(() => this.#sendBatch(statements)) }
    const index = statements.push(statement) - 1
    return this.#batch.results.then((results) => results[index] as StatementResult)
  }

  async #sendBatch(statements: readonly Statement[]): Promise<StatementResult[]> {
    await Promise.resolve() // lets the caller start its other statements
    this.#batch = undefined
    try {
      if (statements.some((statement) => this.mustDetectProxy(statement))) await this.detectProxy()
      const together = this.#begin.sendAll(statements.map((statement) => this.named(statement)))
      if (together !== undefined) return (await together).map(resultOf)
      const results: StatementResult[] = []
      for (const statement of statements) results.push(await this.unlessClosed(() => this.sendNow(statement)))
      return results
    } catch (error) {
      throw this.translate(error, 'statement')
    }
  }

  lend(borrowed: BorrowedClient): object {
    return new PostgresBorrowedClient(borrowed, this.#client, async (config, values) => {
      try {
        const result = await this.enqueue<PgResultLike>(() =>
          this.#begin.isSent ? this.#client.query(config, values) : this.#sendFirstLent(config, values),
        )
        if ((Array.isArray(result) ? result[0] : result)?.command !== 'ROLLBACK')
          this.libraryError = undefined
        return result
      } catch (error) {
        const translated = this.translate(error, 'statement')
        this.libraryError ??= translated
        throw error
      }
    })
  }

  /**
   * If BEGIN is not confirmed, the session is treated as broken. The application may catch the error, and its next
   * statement would otherwise run outside a transaction.
   */
  #sendFirstLent(config: unknown, values: unknown): Promise<PgResultLike> {
    const giveUp = (error: Error): void => {
      this.close()
      this.#health.error ??= error
    }
    const together = this.#begin.sendWithLent(config, values, giveUp)
    if (together !== undefined) return together
    return this.#begin.sendAlone().then(
      () => this.unlessClosed(() => this.#client.query(config, values)),
      (error: Error) => {
        giveUp(error)
        throw error
      },
    )
  }

  get mayHaveCommitted(): boolean {
    return this.#mayHaveCommitted
  }

  /** SHOW takes no snapshot, so it does not change what the transaction sees. */
  async ping(): Promise<void> {
    if (this.#begin.isSent && this.running === undefined)
      await this.run({ text: 'show transaction_isolation', values: [], prepare: false })
  }

  get hasBegun(): boolean {
    return this.#begin.isSent
  }

  commitWith(writes: readonly Statement[]): Promise<void> {
    this.#committing = this.#writeAndCommit(writes)
    return this.#committing
  }

  async #writeAndCommit(writes: readonly Statement[]): Promise<void> {
    if (this.running !== undefined) await this.running // waits for a ping
    if (writes.some((write) => this.mustDetectProxy(write)))
      await this.enqueue(() => this.detectProxy()).catch((error) =>
        this.#rollBackAndThrow(this.translate(error, 'statement')),
      )
    this.#assertConnected()
    let running = writes[0]
    const named = writes.map((write) => this.named(write))
    const together = this.#begin.sendWithCommit(named, 'commit', (left) => {
      running = writes[writes.length - left]
    })
    if (together === undefined) {
      for (const write of writes)
        await this.run(write).then(write.onResult, (error) => this.#rollBackAndThrow(nameCall(error, write)))
      return this.commit()
    }
    try {
      const { rows } = await together.catch((error) => rejectIfAlive(this.#client, error))
      writes.at(-1)?.onResult?.({ rows: rows as Row[] })
    } catch (error) {
      const failure = nameCall(this.translate(error, 'commit'), running)
      // A session that cannot roll back has not survived, so its error was no rejection after all.
      if (Object(failure).outcome === 'not-applied')
        await this.rollback().catch((lost) => Promise.reject(asUnknown(lost)))
      throw failure
    }
  }

  /** Rolls back if the server rejected a queued write, and then rethrows the error. */
  async #rollBackAndThrow(error: unknown): Promise<never> {
    if ((error as { outcome?: string }).outcome === 'not-applied') await this.rollback()
    throw error
  }

  async commit(): Promise<void> {
    if (!this.#begin.isSent) return
    this.#assertConnected()
    let command: string
    try {
      ;({ command } = await this.enqueue<PgResultLike>(() => this.#client.query('commit'), true))
    } catch (thrown) {
      const error = this.translate(
        await rejectIfAlive(this.#client, thrown).catch((proven) => proven),
        'commit',
      )
      if ((error as { code?: string }).code !== undefined) throw error
      throw new HoldfastError(
        'STORE_UNAVAILABLE',
        { reason: 'the driver failed while COMMIT was in flight' },
        { outcome: 'unknown', cause: error },
      )
    }
    // After a failed statement PostgreSQL answers COMMIT with ROLLBACK, without an error.
    if (command === 'ROLLBACK') throw new HoldfastError('TRANSACTION_ABORTED', undefined)
  }

  #assertConnected(): void {
    const { error: cause } = this.#health
    if (cause === undefined) return
    const loss = detailsOfLoss(cause)
    throw new HoldfastError(
      'STORE_UNAVAILABLE',
      { ...loss, reason: `${loss.reason}; COMMIT was not sent` },
      { outcome: 'not-applied', cause },
    )
  }

  async rollback(): Promise<void> {
    this.close()
    if (isReadOnly(this.refusal?.cause)) await this.#stayInTransaction()
    else await this.#send('rollback', 'statement')
  }

  /**
   * `release` closes a connection to a read-only server, which also rolls back. But a pooler only closes its own
   * connection if its client leaves during a transaction, and none is open after an autocommit statement or a rejected
   * BEGIN. If one is open already, this BEGIN has no effect or fails.
   */
  async #stayInTransaction(): Promise<void> {
    await this.enqueue(() => this.#client.query('begin'), true).catch(() => {})
  }

  async prepare(gid: string, last: Statement): Promise<StatementResult | undefined> {
    if (!this.#begin.isSent) return undefined
    this.#assertConnected()
    // After a failed statement PostgreSQL would answer PREPARE TRANSACTION with ROLLBACK, but `last` fails.
    const prepare = `prepare transaction '${gid}'`
    const together = this.#begin.sendWithCommit([this.named(last)], prepare)
    if (together !== undefined)
      return together
        .catch((error) => rejectIfAlive(this.#client, error))
        .then(resultOf, (error) => Promise.reject(this.translate(error, 'commit')))
    const result = await this.run(last)
    await this.#send(prepare, 'commit')
    return result
  }

  async endPrepared(gid: string, how: 'commit' | 'rollback'): Promise<PreparedEnd> {
    try {
      return await this.enqueue(() => endPrepared(this.#client, gid, how), true)
    } catch (error) {
      throw this.translate(error, 'commit')
    }
  }

  /** If the request may be waiting for a synchronous standby, this only waits briefly for it to end by itself. */
  async cancel(): Promise<void> {
    const committing = this.#isAutocommitWrite ? this.running : this.#committing
    if (committing === undefined) return cancelStatement(this.#client, this.#pool)
    const replied = Promise.allSettled([committing]).then(() => 'replied' as const)
    const risk = await Promise.race([replied, readCancelRisk(this.#client, this.#pool)])
    if (risk === 'replied') return
    // The lock may be granted before the cancel request arrives, which would then interrupt the commit.
    this.isStandbyInDoubt = risk !== 'no-standby'
    if (risk !== 'may-wait-for-standby') return cancelStatement(this.#client, this.#pool)
    await awaitReply(STANDBY_TIMEOUT_MS, replied)
    this.isStandbyInDoubt = false
  }

  release(broken: boolean): void {
    try {
      this.#client.release(broken || this.#stale || this.#health.error !== undefined)
    } finally {
      this.#leave()
    }
  }

  /**
   * Also records a refused write, and marks the connection for closing if a prepared statement is outdated or
   * the server is read-only.
   */
  protected override translate(error: unknown, phase: RequestPhase): unknown {
    const { code } = error as { code?: string }
    this.#stale ||= code === '0A000'
    if (isReadOnly(error) && !this.#readOnly) {
      this.#stale = true // discard the connection even if the application catches the error
      this.#mayHaveCommitted = false
      const refusal = readOnlyServer(error)
      this.refusal ??= refusal
      return refusal
    }
    const translated = super.translate(error, phase)
    if (refusesWrites(translated) && !this.#readOnly) this.refusal = translated
    const { error: cause } = this.#health
    if (cause === undefined || code !== undefined || !isHoldfastError(translated, 'STORE_UNAVAILABLE'))
      return translated
    // The driver only reports that the connection is unusable. The reason was in an earlier event.
    return new HoldfastError('STORE_UNAVAILABLE', detailsOfLoss(cause), {
      outcome: translated.outcome,
      cause,
    })
  }

  /** Sends ROLLBACK or PREPARE TRANSACTION after the statements in flight. */
  async #send(text: string, phase: RequestPhase): Promise<void> {
    try {
      await this.enqueue(async () => {
        if (!this.#begin.isSent) return
        const sent = this.#client.query(text) as Promise<PgResultLike>
        await (phase === 'commit' ? sent.catch((error) => rejectIfAlive(this.#client, error)) : sent)
      }, true)
    } catch (error) {
      throw this.translate(error, phase)
    }
  }
}

function asUnknown(cause: unknown): HoldfastError {
  const reason = 'the session has ended while COMMIT was in flight'
  return new HoldfastError(
    'STORE_UNAVAILABLE',
    { reason, failed: 'connection' },
    { outcome: 'unknown', cause },
  )
}

interface ConnectionHealth {
  error: Error | undefined
}

const healthByClient = new WeakMap<object, ConnectionHealth>()

/** Returns the health of a connection. The first call adds an error listener to the connection. */
export function healthOf(client: PgClientLike): ConnectionHealth {
  let health = healthByClient.get(client)
  if (health === undefined) {
    const made: ConnectionHealth = { error: undefined }
    client.on('error', (error) => {
      made.error ??= error // keep the first error, because it contains the server's reason
    })
    healthByClient.set(client, made)
    health = made
  }
  return health
}
