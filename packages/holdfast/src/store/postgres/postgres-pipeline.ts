import { PIPELINED_CONTROL, type PipelinedControl } from '../sql/pipelined-control.ts'
import type { PgClientLike, PgPoolLike, PgResultLike } from './postgres-client.ts'
import type { PgStatement } from './postgres-statements.ts'

/** The members of pg's internal Connection that pipelining needs. */
interface PgConnection {
  parse(query: { text: string; name: string; types: undefined }): void
  bind(query: { portal: string; statement: string; values: [] }): void
  execute(query: { portal: string; rows?: undefined }): void
  sync(): void
  readonly submittedNamedStatements?: Record<string, string>
}

interface PgQuery {
  name: string | undefined
  readonly portal: string
  callback: ((error: Error | null, result: PgResultLike) => void) | undefined
  prepare(connection: PgConnection): void
  _getRows(connection: PgConnection, rows: undefined): void
  requiresPreparation(): boolean
  handleCommandComplete(message: unknown, connection: PgConnection): void
  handleError(error: Error, connection: PgConnection): void
}

type PgQueryClass = new (text: string | object, values: PgStatement['values']) => PgQuery
type PipelinedQueryClass = new (
  config: PgStatement,
  control: PipelinedControl,
  onBegun?: () => void,
) => PgQuery

const subclasses = new WeakMap<object, PipelinedQueryClass>()

/**
 * Sends a statement together with BEGIN, COMMIT or both, in one round trip with a single Sync. If a command
 * fails, the server skips the rest. So the statement never runs without BEGIN, and a failure never commits.
 *
 * Returns undefined if the driver cannot pipeline (pg-native) or the text may contain several statements. The
 * caller must then send the commands separately.
 * @see PostgreSQL manual, Message Flow, "Extended Query"
 */
export function sendTogether(
  pool: PgPoolLike,
  client: PgClientLike,
  statement: PgStatement,
  control: PipelinedControl,
  onBegun?: () => void,
): Promise<PgResultLike> | undefined {
  if (statement.values.length === 0 && statement.text.includes(';')) return undefined
  const Query = pool.Client?.Query as PgQueryClass | undefined
  if (typeof Query?.prototype?.prepare !== 'function' || typeof Query.prototype._getRows !== 'function')
    return undefined
  let PipelinedQuery = subclasses.get(Query)
  if (PipelinedQuery === undefined) {
    PipelinedQuery = pipelinedQueryClass(Query)
    subclasses.set(Query, PipelinedQuery)
  }
  const query = new PipelinedQuery(statement, control, onBegun)
  return new Promise((resolve, reject) => {
    query.callback = (error, result) => (error ? reject(error) : resolve(result))
    client.query(query)
  })
}

/**
 * Returns a subclass of pg's Query that also sends BEGIN and COMMIT. It ignores the replies to those two
 * commands (ParseComplete, BindComplete, CommandComplete).
 */
function pipelinedQueryClass(Query: PgQueryClass): PipelinedQueryClass {
  return class PipelinedQuery extends Query {
    readonly [PIPELINED_CONTROL]: PipelinedControl
    /**
     * Hides the statement's name from pg until BEGIN completes. If pg saw the name earlier, the reply to
     * BEGIN would make it mark the statement as prepared.
     */
    #name: string | undefined
    /** The number of commands before the statement that have not completed. It is negative after the statement. */
    #ahead = 0
    readonly #onBegun: (() => void) | undefined

    constructor(
      { name, text, values, parsing }: PgStatement,
      control: PipelinedControl,
      onBegun?: () => void,
    ) {
      // Separate arguments are faster, because pg copies a config object with all its property descriptors.
      super(parsing === undefined ? text : { ...parsing, text }, values)
      // Use '' instead of undefined for an unnamed statement. Some tracers copy queries without a name, and
      // the copy would lose BEGIN and COMMIT.
      this.name = name ?? ''
      this[PIPELINED_CONTROL] = control
      this.#onBegun = onBegun
    }

    override requiresPreparation(): boolean {
      return true
    }

    override prepare(connection: PgConnection): void {
      const { before, settings = [] } = this[PIPELINED_CONTROL]
      const commands = before === undefined ? [] : [before, ...settings]
      for (const text of commands) send(connection, text)
      super.prepare(connection)
      if (before === undefined) return
      this.#ahead = commands.length
      this.#name = this.name
      this.name = undefined
    }

    /** pg calls this at the end of `prepare` to send Execute and Sync. */
    override _getRows(connection: PgConnection): void {
      connection.execute({ portal: this.portal })
      const { after } = this[PIPELINED_CONTROL]
      if (after !== undefined) send(connection, after)
      connection.sync()
    }

    override handleCommandComplete(message: unknown, connection: PgConnection): void {
      this.#ahead -= 1
      if (this.#ahead === -1) super.handleCommandComplete(message, connection)
      else if (this.#ahead === 0) {
        this.name = this.#name
        this.#onBegun?.()
      }
    }

    override handleError(error: Error, connection: PgConnection): void {
      if (this.#ahead > 0 && this.#name !== undefined)
        delete connection.submittedNamedStatements?.[this.#name]
      super.handleError(error, connection)
    }
  }
}

function send(connection: PgConnection, text: string): void {
  connection.parse({ text, name: '', types: undefined })
  connection.bind({ portal: '', statement: '', values: [] })
  connection.execute({ portal: '' })
}
