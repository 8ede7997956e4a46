import { EventEmitter, once } from 'node:events'
import type { ResultTable } from './print-table.ts'
import { type ServerMessage, wholeMessage } from './server-message.ts'

/** The part of pg's Client that is needed to run a spec. The caller provides the driver. */
export interface SpecClient {
  connect(): Promise<unknown>
  end(): Promise<void>
  // biome-ignore lint/suspicious/noExplicitAny: the return type of pg's query depends on its arguments
  query(...args: any[]): any
  // biome-ignore lint/suspicious/noExplicitAny: each event has different arguments
  on(event: string, listener: (...args: any[]) => void): unknown
}

/** The result of one statement. An error's `message` is a string if it does not come from the server. */
export type SpecStatementResult =
  | { readonly kind: 'done' }
  | { readonly kind: 'rows'; readonly table: ResultTable }
  | { readonly kind: 'error'; readonly message: ServerMessage | string }
  | { readonly kind: 'unexpected'; readonly status: string }

interface Notification {
  readonly processId: number
  readonly channel: string
  readonly payload: string
}

type Event =
  | { readonly kind: 'notice'; readonly text: string }
  | { readonly kind: 'notification'; readonly notification: Notification }
  | { readonly kind: 'result'; readonly result: SpecStatementResult }
  | { readonly kind: 'ready' }

/** The message of libpq for a connection that was lost during a query. */
const CLOSED =
  'server closed the connection unexpectedly\n' +
  '\tThis probably means the server terminated abnormally\n\tbefore or while processing the request.\n'

/**
 * Makes a `pg` client behave like a libpq connection. A query with several statements returns its results one
 * by one, and notices appear between them in the order in which the server sent them.
 *
 * The output of `isolationtester` depends on this order. Incoming messages are therefore queued, and are
 * taken from the queue only at the points at which libpq would read them.
 */
export class SpecConnection {
  readonly name: string
  processId = 0
  /** The number of notices read since the connection was opened. */
  noticesRead = 0
  readonly #client: SpecClient
  readonly #onNotice: (text: string) => void
  readonly #events: Event[] = []
  readonly #arrived = new EventEmitter()
  readonly #notifications: Notification[] = []
  /** The result for the next call of `nextResult`. */
  #held: SpecStatementResult | undefined
  /** True while a query is in progress. Reading the query's `ready` event resets it. */
  #running = false
  #sql = ''
  #lost = false
  /** True if the query has failed and the server has not yet sent ReadyForQuery. */
  #failed = false

  constructor(name: string, client: SpecClient, onNotice: (text: string) => void) {
    this.name = name
    this.#client = client
    this.#onNotice = onNotice
    this.#arrived.setMaxListeners(0)
    client.on('notice', (message: ServerMessage) =>
      this.#push({ kind: 'notice', text: wholeMessage(message, 'notice', this.#sql) }),
    )
    client.on('notification', ({ processId, channel, payload }: Notification) =>
      this.#push({ kind: 'notification', notification: { processId, channel, payload: payload ?? '' } }),
    )
    client.on('drain', () => this.#drained())
    client.on('error', () => this.#end())
    client.on('end', () => this.#end())
  }

  async open(applicationName: string): Promise<void> {
    await this.#client.connect()
    const { rows } = await this.#client.query(
      `select pg_catalog.pg_backend_pid() as pid,
              pg_catalog.set_config('application_name', $1, false)`,
      [`${applicationName}/${this.name}`],
    )
    this.processId = rows[0].pid
  }

  /** Closes the connection. Does not throw if the connection is already lost. */
  async close(): Promise<void> {
    await this.#client.end().catch(() => {})
  }

  /** Sends SQL, or returns false if the connection is lost. Call `nextResult` to get the results. */
  send(sql: string): boolean {
    if (this.#lost) return false
    this.#sql = sql
    this.#running = true
    const failed = (): void => {
      this.#failed = true
    }
    this.#client.query(new Submission(sql, (event) => this.#push(event), failed))
    return true
  }

  /** Reads queued messages up to the first result. Returns true if the next result has not arrived yet. */
  isBusy(): boolean {
    this.#read()
    return this.#running && this.#held === undefined
  }

  /** Returns the next result of the current query, or undefined after the last result. */
  async nextResult(): Promise<SpecStatementResult | undefined> {
    while (this.isBusy()) await this.untilInput(undefined)
    const result = this.#held
    this.#held = undefined
    return result
  }

  async run(sql: string): Promise<SpecStatementResult[]> {
    if (!this.send(sql)) return [{ kind: 'error', message: CLOSED }]
    const results: SpecStatementResult[] = []
    for (;;) {
      const result = await this.nextResult()
      if (result === undefined) return results
      results.push(result)
    }
  }

  /** Waits for a message from the server. Returns false after the optional timeout `ms`. */
  async untilInput(ms: number | undefined): Promise<boolean> {
    if (this.#events.length > 0) return true
    if (ms === undefined) {
      await once(this.#arrived, 'event')
      return true
    }
    let timer: NodeJS.Timeout | undefined
    const arrived = await new Promise<boolean>((resolve) => {
      timer = setTimeout(() => {
        this.#arrived.removeAllListeners('event')
        resolve(false)
      }, ms)
      this.#arrived.once('event', () => resolve(true))
    })
    clearTimeout(timer)
    return arrived
  }

  /** NOTIFY messages that have been read since the last call. */
  takeNotifications(): Notification[] {
    this.#read()
    return this.#notifications.splice(0)
  }

  /** Processes the queued events in order, but reads at most one result ahead of `nextResult`. */
  #read(): void {
    for (let next = this.#events[0]; next !== undefined; next = this.#events[0]) {
      if (next.kind === 'notice') {
        this.noticesRead += 1
        this.#onNotice(next.text)
      } else if (next.kind === 'notification') this.#notifications.push(next.notification)
      else if (this.#held !== undefined) return
      else if (next.kind === 'result') this.#held = next.result
      else this.#running = false
      this.#events.shift()
    }
  }

  #push(event: Event): void {
    this.#events.push(event)
    this.#arrived.emit('event')
  }

  /**
   * Marks a failed query as finished when `pg` emits `drain`. Doing this when the error arrives would be too
   * early, because the server sends the error before it releases the transaction's locks.
   */
  #drained(): void {
    if (this.#failed) this.#push({ kind: 'ready' })
    this.#failed = false
  }

  #end(): void {
    if (this.#lost) return
    this.#lost = true
    if (!this.#running) return
    this.#push({ kind: 'result', result: { kind: 'error', message: CLOSED } })
    this.#push({ kind: 'ready' })
  }
}

/** A custom query object. `pg` calls its methods with the protocol messages of one simple query. */
class Submission {
  readonly #sql: string
  readonly #push: (event: Event) => void
  readonly #failed: () => void
  #columns: string[] | undefined
  #rows: (string | null)[][] = []

  constructor(sql: string, push: (event: Event) => void, failed: () => void) {
    this.#sql = sql
    this.#push = push
    this.#failed = failed
  }

  submit(connection: { query(sql: string): void }): void {
    connection.query(this.#sql)
  }

  handleRowDescription({ fields }: { fields: readonly { name: string }[] }): void {
    this.#columns = fields.map(({ name }) => name)
    this.#rows = []
  }

  handleDataRow({ fields }: { fields: (string | null)[] }): void {
    this.#rows.push(fields)
  }

  handleCommandComplete(): void {
    const columns = this.#columns
    this.#columns = undefined
    this.#result(
      columns === undefined ? { kind: 'done' } : { kind: 'rows', table: { columns, rows: this.#rows } },
    )
  }

  handleEmptyQuery(): void {
    this.#result({ kind: 'done' })
  }

  handleCopyInResponse(connection: { sendCopyFail(reason: string): void }): void {
    this.#result({ kind: 'unexpected', status: 'PGRES_COPY_IN' })
    connection.sendCopyFail('the isolation tester has no data to copy')
  }

  handleCopyData(): void {}

  /** `pg` does not call `handleReadyForQuery` after an error. After a fatal error, the connection closes. */
  handleError(message: ServerMessage & { readonly severity?: string }): void {
    // An error without a severity means that the connection was lost, which `SpecConnection` reports.
    if (message.severity === undefined) return
    this.#result({ kind: 'error', message })
    if (message.severity !== 'FATAL' && message.severity !== 'PANIC') this.#failed()
  }

  handleReadyForQuery(): void {
    this.#push({ kind: 'ready' })
  }

  #result(result: SpecStatementResult): void {
    this.#push({ kind: 'result', result })
  }
}
