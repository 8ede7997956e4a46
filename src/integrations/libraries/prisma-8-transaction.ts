import type { AdapterResult } from '../../api/adapter/adapter.ts'
import { isOpening } from '../../api/adapter/begin-settings.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { DriverStatement, SendToDriver } from '../../store/engine/engine.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { ofDriver, type PgClient } from '../../store/orm/drivers.ts'
import { type DetectedTransaction, type LibraryLink, noTransaction } from '../../store/orm/link.ts'
import { type Method, originalOf } from '../../store/orm/members.ts'
import { controlOf } from '../../store/sql/control.ts'
import { hiddenClient, withHiddenClient } from './hidden-client.ts'

const library = 'Prisma 8'

type Work = (tx: Transaction) => Promise<void>

/** The members of a client that Holdfast uses. All are public. */
export interface Prisma8 {
  readonly contract: { readonly target: string }
  runtime(): object
  transaction(work: Work, options?: object): Promise<unknown>
}

interface Transaction {
  transaction(work: Work, ...rest: unknown[]): Promise<unknown>
}

interface Client extends PgClient {
  getTypeParser: Method
}

/** `date`, `timestamp` and their arrays. Prisma reads them as UTC and `pg` as local time, so they stay text. */
const TYPES_WITHOUT_ZONE = new Set([1082, 1114, 1115, 1182])

const tracked = sharedByCopies('prisma8.transactions', () => new WeakMap<object, WeakMap<object, Tracked>>())
const savepointsOfClient = sharedByCopies('prisma8.savepoints', () => new WeakMap<object, unknown[]>())

/** Wraps `db.transaction`, and returns a map that has each `tx` that it opens from now on, including nested ones. */
export function trackTransactions(db: Prisma8, pool: object): WeakMap<object, Tracked> {
  const known = tracked.get(db)
  if (known !== undefined) return known
  const transactions = new WeakMap<object, Tracked>()
  tracked.set(db, transactions)

  async function track(open: (work: Work) => unknown, work: Work, clientOf: (tx: object) => unknown) {
    let opened: Tracked | undefined
    try {
      return await open((tx) => {
        const client = clientOf(tx) as Client | undefined
        opened = new Tracked(client)
        transactions.set(tx, opened)
        const nest = originalOf(tx, 'transaction')
        tx.transaction = (inner, ...rest) =>
          track(
            (run) => nest(tx, [run, ...rest]),
            inner,
            () => client,
          )
        return work(tx)
      })
    } catch (error) {
      // Prisma reports a COMMIT that Holdfast has turned into a rollback as if its outcome were unknown.
      const { code, cause } = Object(error)
      throw code === 'RUNTIME.TRANSACTION_COMMIT_FAILED' && isHoldfastError(cause) ? cause : error
    } finally {
      opened?.end()
    }
  }

  const begin = originalOf(db, 'transaction')
  db.transaction = (work, given) => {
    // Holdfast enforces its own timeout on the transactions of callbacks.
    const options = isOpening() ? { ...given, timeout: null } : given
    const open = (run: Work) => withHiddenClient(pool, run, (found) => begin(db, [found, options]))
    return track(open, work, hiddenClient)
  }
  return transactions
}

/** A transaction or a nested transaction of Prisma. Create it when its callback begins. */
class Tracked {
  /** Undefined if Prisma did not take the client from Holdfast's pool. */
  readonly #client: Client | undefined
  readonly #savepoints: readonly unknown[] = []
  /** The name of this transaction's savepoint, or undefined if it is the outermost transaction. */
  readonly #savepoint: unknown
  /** A copy of `gate.ends`. If they differ, the outermost transaction has ended. */
  readonly #ends: number | undefined
  #hasEnded = false

  constructor(client: Client | undefined) {
    this.#client = client
    if (client === undefined) return
    this.#savepoints = savepointsOf(client)
    this.#savepoint = this.#savepoints.at(-1)
    this.#ends = this.#link().gate.ends
  }

  /** @throws UNSUPPORTED if Prisma uses another pool, and CONFIG_INVALID once Prisma has released the client */
  get client(): Client {
    if (this.#hasEnded) throw noTransaction(library)
    if (this.#client === undefined) throw needsSharedPool()
    return this.#client
  }

  end(): void {
    this.#hasEnded = true
  }

  detect(): DetectedTransaction {
    const link = this.#link()
    if (link.gate.ends !== this.#ends) throw noTransaction(library)
    return { link: () => ({ ...link, send: (statement) => this.query(statement, link.send) }) }
  }

  /** Unless `send` bypasses it, the statement passes the client's `CommitGate`. */
  async query(statement: DriverStatement, send?: SendToDriver): Promise<AdapterResult> {
    const { client } = this
    this.assertInnermost()
    const getTypeParser = (id: number, format: unknown) =>
      TYPES_WITHOUT_ZONE.has(id) ? String : client.getTypeParser(id, format)
    const typed = { ...statement, types: { getTypeParser } }
    return send === undefined ? client.query(typed) : send(typed)
  }

  /**
   * Prisma rejects a statement on `tx` while a nested transaction is open, because a rollback of that transaction would
   * silently undo it. Holdfast's statements bypass Prisma, so they need the same check.
   */
  assertInnermost(): void {
    if (this.#savepoints.at(-1) === this.#savepoint) return
    throw new HoldfastError('TRANSACTION_STATE', {
      reason:
        'a nested transaction or a nested write of Prisma is still running; await it, or pass its own tx',
    })
  }

  #link(): LibraryLink {
    return ofDriver(library, this.client).link?.() as LibraryLink
  }
}

/**
 * Returns the list of Prisma's open savepoints on the client, which stays up to date. Wrapping `tx.transaction` is
 * not enough for this, because the ORM creates a savepoint by itself for a write with several statements.
 */
function savepointsOf(client: { query: unknown }): readonly unknown[] {
  const known = savepointsOfClient.get(client)
  if (known !== undefined) return known
  const names: unknown[] = []
  savepointsOfClient.set(client, names)
  const original = originalOf(client, 'query')
  client.query = (...given: unknown[]) => {
    // Prisma passes its own commands as strings, and the application's SQL as objects, which `controlOf` ignores.
    const control = controlOf(given[0], 'postgres')
    if (control?.kind === 'savepoint') names.push(control.name)
    else if (control?.kind === 'begin') names.length = 0
    else if (control !== undefined && names.at(-1) === control.name) names.pop()
    return original(client, given)
  }
  return names
}

export function needsSharedPool(): HoldfastError<'UNSUPPORTED'> {
  return new HoldfastError('UNSUPPORTED', {
    reason: `Holdfast can only take part in the transactions of Prisma 8 if both use the same pg.Pool:
const pool = new pg.Pool({ connectionString: url })
const db = postgres({ contract, pg: pool })
const hf = holdfast(db, { pool })`,
  })
}
