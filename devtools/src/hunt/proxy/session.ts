/**
 * One connection of the application through the proxy. The session cuts the client's messages into statements, one per
 * Query or Execute. Its handler decides when each runs, and when the client gets the reply.
 *
 * A *fork* is a forked Python or Ruby test process that replays one call. It gets a new connection, on which the saved
 * state of its test's session is restored.
 */
import type { Socket } from 'node:net'
import type { DriverClient, Frame } from '../../race/scheduler/task.ts'
import { type DatabaseAddress, type Lane, NOTE_MESSAGE } from '../model.ts'
import { malformed, message, Reader, Splitter, typeOf } from './messages.ts'
import { decodeValues, encodeResult, type Field, fieldsOf, resultOf, type WireResult } from './results.ts'
import { openUpstream, type Upstream } from './upstream.ts'

/** Describes the statements that follow. The Node adapter, which runs inside the application, sends it before them. */
export interface Note {
  readonly frames?: readonly Frame[]
  /** The id of the recorded call in whose asynchronous context the statements were sent. */
  readonly call?: number
  /** During a search, true if the statements were sent in the asynchronous context of a request. */
  readonly isInRequest?: boolean
  /** If both calls of a search run in this process, says which of them has sent the statements. */
  readonly lane?: Lane | undefined
}

/** The client's messages up to a Query, an Execute, a Sync or a Flush. */
export interface Group {
  readonly type: string
  /** Undefined if the messages execute nothing. */
  readonly sql: string | undefined
  readonly values: readonly unknown[]
  readonly note: Note
  /**
   * Sends the messages to the server.
   * - `sql` replaces the client's SQL.
   * - `holdsCommit` delays the commit of a statement outside a transaction. An extended query is then committed by the
   *   client's Sync message. For a simple query, the caller must send COMMIT.
   */
  run(options?: { readonly sql?: string | undefined; readonly holdsCommit?: boolean }): Promise<WireResult>
}

interface Prepared {
  readonly sql: string
  readonly parse?: Buffer
  /** The parameter types as the client has encoded them. */
  readonly declared?: Buffer
  oids: readonly number[]
  fields?: readonly Field[]
}

interface Portal {
  readonly prepared: Prepared
  readonly values: readonly unknown[]
  readonly formats: readonly number[]
}

interface Exchange {
  readonly replies: Buffer[]
  /** How many messages still need a reply. Infinity means that the exchange ends with ReadyForQuery. */
  left: number
  resolve(replies: Buffer[]): void
  reject(error: Error): void
}

export interface Login {
  /** The database that the application asked to connect to. */
  readonly address: DatabaseAddress
  readonly parameters: Readonly<Record<string, string>>
  /** Identifies the application's process, if its adapter has redirected this connection to the proxy. */
  readonly owner: object | undefined
}

/** The session state that a forked test process expects to find after it has reconnected. */
export interface SavedSession {
  readonly login: Login
  readonly settings: readonly string[]
  readonly prepared: ReadonlyMap<string, Prepared>
  readonly isInTransaction: boolean
  /** True if the open transaction belongs to the test. The application's own transactions then arrive as savepoints. */
  isHeldByTest?: boolean
  /** True if the call sends its own BEGIN or savepoint. False if it relies on its driver to begin a transaction. */
  beginsItself?: boolean
}

const SETTINGS = `select format('select set_config(%L, %L, false)', name, setting) as text
  from pg_catalog.pg_settings where source = 'session' and name !~ '^transaction_'`
const SYNC = message('S')
const FLUSH = message('H')
/** Every message that a client may send after its login. */
const CLIENT_TYPES = `BCDEFHPQSXcdf${NOTE_MESSAGE}`
/**
 * Sync, Flush, Query, FunctionCall and Terminate. After one of these, a client may wait for the replies, so the queued
 * messages must be handled.
 */
const ENDS_BATCH = 'SHQFX'
/** The messages that end a `Group`: those of `ENDS_BATCH`, and Execute, so that a group has at most one statement. */
const ENDS_GROUP = `E${ENDS_BATCH}`
/** Execute and Query. */
const RUNS_SQL = 'EQ'
/** Sync, Query and FunctionCall. Their replies end with ReadyForQuery. */
const AWAITS_READY = 'SQF'
/** Parse, Bind, Describe, Execute and Close. Each gets one of `FINAL_REPLIES`. */
const EXTENDED_QUERY = 'PBDEC'
/** The messages whose first field is a string: the name of a statement or a portal, or the SQL of a Query. */
const STARTS_WITH_TEXT = `Q${EXTENDED_QUERY}`
/** CopyDone, CopyData and CopyFail. */
const COPY_STREAM = 'cdf'
/** Sync and Flush. */
const IGNORED_DURING_COPY = 'SH'
/**
 * The replies that complete one message of the extended protocol: ParseComplete, BindComplete, CloseComplete,
 * RowDescription, NoData, CommandComplete, EmptyQueryResponse and PortalSuspended.
 */
const FINAL_REPLIES = '123TnCIs'
/** CloseComplete and ParseComplete. */
const REPLIES_TO_OWN_PARSE = '31'
const STATUS_AFTER: Readonly<Record<string, string>> = { BEGIN: 'T', START: 'T', COMMIT: 'I' }

const isOneOf = (types: string) => (bytes: Buffer | undefined) => types.includes(typeOf(bytes))

export class Session implements DriverClient {
  readonly login: Login
  /** The server's transaction status: `I` for idle, `T` in a transaction, and `E` in a failed transaction. */
  status = 'I'
  /** True between an Execute outside a transaction and the Sync that commits it. */
  isImplicit = false
  /**
   * The scheduler reads `_ending` and `_ended`, as on a `pg` client, to learn that this session's locks may be
   * released.
   */
  _ending = false
  _ended = false
  /**
   * The savepoints that a forked test process has created since the fork. Older savepoints do not exist on its new
   * connection, so statements that refer to them must be rewritten. Set only while the process believes that its test's
   * transaction is still open.
   */
  ownSavepoints: Set<string> | undefined
  /**
   * True if the proxy began the current transaction to replace the one that wrapped the test. The application may never
   * commit it, so the search ends it after the response.
   */
  hasProxyTransaction = false
  readonly #client: Socket
  #upstream: Upstream
  readonly #queue: Buffer[] = []
  readonly #prepared = new Map<string, Prepared>()
  readonly #portals = new Map<string, Portal>()
  #listeners: Record<string, (chunk: Buffer) => void> = {}
  #note: Note = {}
  #exchange: Exchange | undefined
  /**
   * The end of the queue of work on this connection. It keeps the proxy's own SQL from overlapping with the client's.
   */
  #last: Promise<unknown> = Promise.resolve()
  /** True from an error until the next Sync, because the server ignores all messages in between. */
  #skips = false
  #isCopying = false
  #failure: unknown
  #wake = (): void => {}

  constructor(client: Socket, upstream: Upstream, login: Login) {
    this.login = login
    this.#client = client
    this.#upstream = upstream
    this.#listen(upstream)
  }

  get clientPort(): number | undefined {
    return this.#client.remotePort
  }

  get processID(): number {
    return this.#upstream.processID
  }

  /** The database that the session actually uses. */
  get target(): DatabaseAddress {
    return this.#upstream.address
  }

  getTransactionStatus(): string {
    return this.isImplicit ? 'T' : this.status
  }

  /** Passes each group of messages to `handle`, until the client leaves. Rejects on malformed traffic. */
  async serve(incoming: Splitter, handle: (group: Group) => Promise<void>): Promise<void> {
    this.#client.on('data', () => this.#receive(incoming)).on('close', () => this.#wake())
    for (this.#receive(incoming); ;) {
      while (!this.#queue.some(isOneOf(ENDS_BATCH))) {
        if (this.#failure !== undefined) throw this.#failure
        if (this.#client.destroyed) return
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
      }
      const messages = this.#queue.splice(0, this.#queue.findIndex(isOneOf(ENDS_GROUP)) + 1)
      if (typeOf(messages.at(-1)) === 'X') return
      await handle(this.#groupOf(messages))
    }
  }

  #receive(incoming: Splitter): void {
    try {
      for (let bytes = incoming.next(); bytes !== undefined; bytes = incoming.next()) {
        const type = typeOf(bytes)
        if (!CLIENT_TYPES.includes(type)) throw malformed(`unknown message type ${bytes[0]}`)
        if (COPY_STREAM.includes(type) || (this.#isCopying && IGNORED_DURING_COPY.includes(type)))
          this.#upstream.socket.write(bytes)
        else this.#queue.push(bytes)
      }
    } catch (error) {
      this.#failure ??= error
    }
    this.#wake()
  }

  reply(result: WireResult, status?: string): void {
    this.#client.write(
      encodeResult(result, this.ownSavepoints && (status ?? this.status) === 'I' ? 'T' : status),
    )
  }

  /** Runs the proxy's own SQL. Uses a named prepared statement, so that the client's unnamed one stays intact. */
  query(text: string): Promise<WireResult> {
    const execute = [
      message('B', `\0holdfast${'\0'.repeat(7)}`),
      message('D', 'P\0'),
      message('E', '\0'.repeat(5)),
    ]
    return this.#inTurn(() => this.#own([...parseOwn(text), ...execute, SYNC]))
  }

  /** Lends the connection to `use`. The client's statements wait in the meantime. */
  borrow<T>(use: (query: (text: string) => Promise<WireResult>) => Promise<T>): Promise<T> {
    return this.#inTurn(() => use((text) => this.#own([message('Q', `${text}\0`)])))
  }

  async save(): Promise<SavedSession> {
    const { rows } = this.status === 'E' || this.isImplicit ? { rows: [] } : await this.query(SETTINGS)
    return {
      login: this.login,
      settings: rows.map(({ text }) => String(text)),
      prepared: new Map(this.#prepared),
      isInTransaction: this.status !== 'I',
    }
  }

  async restore({
    settings,
    prepared,
    isInTransaction,
    isHeldByTest,
    beginsItself,
  }: SavedSession): Promise<void> {
    for (const text of settings) await this.query(text)
    for (const [name, one] of prepared) {
      this.#prepared.set(name, one)
      if (one.parse) await this.#send([one.parse, SYNC])
    }
    if (!isInTransaction) return
    this.ownSavepoints = new Set()
    if (isHeldByTest && beginsItself) return
    this.hasProxyTransaction = isHeldByTest === true
    await this.query('begin')
  }

  /** Reconnects the session to another database, and restores its settings and prepared statements. */
  moveTo(target: DatabaseAddress): Promise<void> {
    return this.borrow(async (query) => {
      const { rows } = await query(`rollback; ${SETTINGS}`)
      const old = this.#upstream
      const next = await openUpstream(target, this.login.parameters)
      this.#upstream = next
      this.#listen(next)
      old.socket.destroy()
      for (const { text } of rows) await query(String(text))
      for (const { parse } of this.#prepared.values()) if (parse) await this.#send([parse, SYNC])
    })
  }

  /**
   * Ends the session, but keeps its connection to the server open. Resets that connection, and returns it for reuse.
   */
  release(): Promise<Upstream> {
    this._ending = true
    return this.borrow(async (query) => {
      await query('discard all')
      this._ended = true
      for (const [event, listener] of Object.entries(this.#listeners))
        this.#upstream.socket.off(event, listener)
      return this.#upstream
    })
  }

  /** Closes the connection to the server. With `isSilent`, the client gets no error, and waits forever. */
  end(isSilent = false): void {
    if (isSilent) this.#last = new Promise(() => {})
    if (isSilent) this.#upstream.socket.removeAllListeners('close')
    this._ended = true
    this.#upstream.socket.end(message('X'))
  }

  #listen(upstream: Upstream): void {
    const incoming = new Splitter()
    const data = (chunk: Buffer): void => {
      incoming.add(chunk)
      for (let bytes = incoming.next(); bytes !== undefined; bytes = incoming.next()) this.#fromServer(bytes)
    }
    const close = (): void => {
      if (this.#upstream !== upstream) return
      this._ended = true
      this.#client.end(Buffer.concat(this.#exchange?.replies ?? []))
      this.#exchange?.reject(new Error('the server has closed the connection'))
    }
    upstream.socket.on('data', data).on('close', close)
    this.#listeners = { data, close }
  }

  #fromServer(bytes: Buffer): void {
    const type = typeOf(bytes)
    const exchange = this.#exchange
    if (type === 'Z') {
      this.status = bytes.toString('latin1', 5)
      this.isImplicit = this.#skips = this.#isCopying = false
    }
    if (exchange === undefined) return void this.#client.write(bytes)
    exchange.replies.push(bytes)
    if (type === 'E') this.#skips = true
    if (type === 'G') {
      this.#isCopying = true
      this.#client.write(Buffer.concat(exchange.replies.splice(0)))
    }
    if (FINAL_REPLIES.includes(type)) exchange.left -= 1
    if (Number.isFinite(exchange.left) ? type === 'E' || exchange.left === 0 : type === 'Z') {
      this.#exchange = undefined
      exchange.resolve(exchange.replies)
    }
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#last.then(work)
    this.#last = result.catch(() => {})
    return result
  }

  async #own(messages: readonly Buffer[]): Promise<WireResult> {
    const result = resultOf(await this.#send(messages))
    if (result.error !== undefined) throw result.error
    return result
  }

  /**
   * Sends messages and collects their replies. Adds a Flush if needed, because the server would otherwise buffer its
   * replies until the client's next Sync.
   */
  async #send(messages: readonly Buffer[]): Promise<Buffer[]> {
    if (this._ended) throw new Error('the server has closed the connection')
    const untilReady = isOneOf(AWAITS_READY)(messages.at(-1))
    const left = untilReady ? Number.POSITIVE_INFINITY : messages.filter(isOneOf(EXTENDED_QUERY)).length
    if (!untilReady && (left === 0 || this.#skips)) return []
    this.#upstream.socket.write(Buffer.concat(untilReady ? messages : [...messages, FLUSH]))
    return new Promise((resolve, reject) => {
      this.#exchange = { replies: [], left, resolve, reject }
    })
  }

  #groupOf(all: readonly Buffer[]): Group {
    const { portal, described } = this.#track(all)
    const messages = all.filter((bytes) => typeOf(bytes) !== NOTE_MESSAGE)
    const type = typeOf(messages.at(-1))
    const note = this.#note
    if (portal !== undefined && !this.#queue.some(isOneOf(RUNS_SQL))) this.#note = {}
    const run: Group['run'] = async ({ sql, holdsCommit = false } = {}) => {
      if (holdsCommit && type === 'Q') await this.query('begin')
      const isRewritten = sql !== undefined && portal !== undefined
      const sent = isRewritten ? rewritten(messages, sql, portal.prepared) : messages
      const replies = await this.#inTurn(() => this.#execute(sent, holdsCommit))
      // Rewritten SQL needs an extra Close and Parse. Drop the replies to those, because the client does not expect
      // them.
      const added = isRewritten && type === 'E' ? [...REPLIES_TO_OWN_PARSE] : []
      const shown = replies.filter((bytes) => typeOf(bytes) !== added[0] || !added.shift())
      if (described !== undefined) describe(described, shown)
      const result = resultOf(shown, portal?.prepared.fields, portal?.formats)
      const status = typeOf(shown.at(-1)) === 'Z' ? undefined : STATUS_AFTER[result.command ?? '']
      if (status !== undefined) [this.status, this.isImplicit] = [status, false]
      return result
    }
    return { type, sql: portal?.prepared.sql, values: portal?.values ?? [], note, run }
  }

  async #execute(messages: readonly Buffer[], holdsCommit: boolean): Promise<Buffer[]> {
    const isExecute = typeOf(messages.at(-1)) === 'E'
    if (isExecute) this.isImplicit = this.status === 'I'
    const syncs = isExecute && !holdsCommit && typeOf(this.#queue[0]) === 'S'
    const replies = await this.#send([...messages, ...this.#queue.splice(0, syncs ? 1 : 0)])
    // After an error, send the client's queued Sync at once. The server releases the locks only at that Sync.
    const skipped = this.#queue.splice(0, this.#skips ? this.#queue.findIndex(isOneOf('S')) + 1 : 0)
    return skipped.length === 0 ? replies : [...replies, ...(await this.#send([SYNC]))]
  }

  /** Remembers prepared statements and portals. Returns what the messages execute and what they describe. */
  #track(messages: readonly Buffer[]): { portal: Portal | undefined; described: Prepared | undefined } {
    let portal: Portal | undefined
    let described: Prepared | undefined
    for (const bytes of messages) {
      const type = typeOf(bytes)
      const reader = new Reader(bytes)
      if (type === NOTE_MESSAGE) this.#note = JSON.parse(reader.rest().toString())
      if (!STARTS_WITH_TEXT.includes(type)) continue
      const name = reader.text()
      if (type === 'Q') portal = { prepared: { sql: name, oids: [] }, values: [], formats: [] }
      else if (type === 'E') portal = this.#portals.get(name)
      else if (type === 'B') this.#portals.set(name, this.#portalOf(reader))
      else if (type === 'P') {
        const sql = reader.text()
        const declared = reader.rest()
        this.#prepared.set(name, { sql, parse: bytes, declared, oids: reader.list(reader.int32) })
      } else if (type === 'C') (name[0] === 'S' ? this.#prepared : this.#portals).delete(name.slice(1))
      else described = this.#describedBy(name)
    }
    return { portal, described }
  }

  #describedBy(name: string): Prepared | undefined {
    return name[0] === 'S' ? this.#prepared.get(name.slice(1)) : this.#portals.get(name.slice(1))?.prepared
  }

  #portalOf(reader: Reader): Portal {
    const name = reader.text()
    const prepared = this.#prepared.get(name) ?? { sql: `execute ${name}`, oids: [] }
    const given = reader.list(reader.int16)
    const values = reader.list(reader.value)
    return {
      prepared,
      values: decodeValues(values, prepared.oids, given),
      formats: reader.list(reader.int16),
    }
  }
}

function describe(prepared: Prepared, replies: readonly Buffer[]): void {
  for (const bytes of replies) {
    const reader = typeOf(bytes) === 't' ? new Reader(bytes) : undefined
    if (reader !== undefined) prepared.oids = reader.list(reader.int32)
    if (typeOf(bytes) === 'T') prepared.fields = fieldsOf(bytes)
  }
}

function parseOwn(sql: string, declared: Buffer | string = '\0\0'): Buffer[] {
  return [message('C', 'Sholdfast\0'), message('P', `holdfast\0${sql}\0`, declared)]
}

/** Returns messages that run `sql` with the client's parameters, without changing the client's prepared statement. */
function rewritten(messages: readonly Buffer[], sql: string, { declared }: Prepared): Buffer[] {
  if (typeOf(messages.at(-1)) === 'Q') return [...messages.slice(0, -1), message('Q', `${sql}\0`)]
  const rebound = (bytes: Buffer): Buffer => {
    const reader = new Reader(bytes)
    const [portal] = [reader.text(), reader.text()]
    return message('B', `${portal}\0holdfast\0`, reader.rest())
  }
  return [...parseOwn(sql, declared), ...messages.map((one) => (typeOf(one) === 'B' ? rebound(one) : one))]
}
