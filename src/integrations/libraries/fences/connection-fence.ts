/**
 * Follows the statements on one connection of the application, so that each write under a lock commits together with its check.
 *
 * - Outside a transaction, the write gets one, which begins with the check (write-fence.ts).
 * - BEGIN opens a `LibraryTransaction`, whether the application or its library sends it. Each lock under which one of its statements is sent fences it, and lasts
 *   until its end. That also holds if the async context does not show the transaction, as when a helper has returned it.
 * - COMMIT first runs the checks that are still due. If one fails, it rolls back and rejects.
 *
 * Holdfast's own transactions have their guards, and pass unchanged.
 */
import { isOpening } from '../../../api/adapter/begin-settings.ts'
import { AsyncVariable } from '../../../core/diagnostics/async-variable.ts'
import { heldLocks } from '../../../primitives/fence/holding.ts'
import { fenceTransaction } from '../../../primitives/fence/library-fence.ts'
import type { Statement } from '../../../store/engine/engine.ts'
import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import { driverErrorOf } from '../../../store/orm/driver-error.ts'
import { type Control, controlOf, endsTransaction } from '../../../store/sql/control.ts'
import type { DialectName } from '../../../store/sql/dialect.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import type { LibraryConnection, LibraryTransaction } from '../../../store/transaction/guard.ts'
import { hasLocks, keepingLocks } from '../../../store/transaction/guards/guard-context.ts'
import {
  runAtEnd,
  runChecks,
  transactionOfBegin,
} from '../../../store/transaction/guards/library-transaction.ts'
import { runSteps, type Steps, wait } from '../../../store/transaction/steps.ts'
import { saysReadOnly } from '../own-transactions.ts'
import { inOrder, queueOf } from '../statement-queue.ts'
import { needsFence, sendFenced, streamRefusal } from './write-fence.ts'

export interface FencedConnection extends LibraryConnection {
  readonly dialect: DialectName
  readonly isSync?: boolean
  /** Returns what the driver knows, if anything. */
  isInTransaction?(): boolean | undefined
}

export interface Route<T> {
  /** Sends the statement as the library would have. */
  send(): T | Promise<T>
  /** True if a BEGIN must report a stale fence, because Holdfast may not see the writes that follow it. */
  readonly mayFailAtBegin?: boolean
  /** Runs `checks` and the statement in one transaction, if the driver has a better way than BEGIN and COMMIT. */
  sendAfter?(checks: readonly Statement[]): Promise<T> | undefined
}

const IN_FAILED_TRANSACTION = '25P02'
const BEGINS_AGAIN =
  /\band\s+chain\b|;\s*(?:begin|start\s+transaction)\b(?![\s\S]*;\s*(?:commit|end|rollback)\b)/i

interface Layer {
  readonly fence: { isCoveredBelow: boolean }
  readonly texts: readonly unknown[]
}

/** Set while the fence of a library sends statements, which the fence of its driver must not handle again. */
const layerAbove = sharedByCopies('fenceAbove', () => new AsyncVariable<Layer>())

export class ConnectionFence {
  readonly #connection: FencedConnection
  #open: LibraryTransaction | 'of Holdfast' | undefined
  /** True if the driver has a fence too, which needs fewer round trips. */
  isCoveredBelow = false

  constructor(connection: FencedConnection) {
    const run: FencedConnection['run'] = (statements) =>
      layerAbove.run({ fence: this, texts: statements.map(({ text }) => text) }, connection.run, statements)
    this.#connection = { ...connection, run }
  }

  /** True while statements wait for their turn. */
  get isBusy(): boolean {
    return queueOf(this) !== undefined
  }

  /** False if the statement can go straight to the driver, as nearly all can. */
  concerns(text: unknown): boolean {
    const above = layerAbove.get()
    if (above?.texts.includes(text)) {
      above.fence.isCoveredBelow ||= above.fence !== this
      return false
    }
    if (this.isBusy) return true
    if (this.isCoveredBelow && this.#open === undefined) return false
    return hasLocks() || controlOf(text, this.#connection.dialect) !== undefined
  }

  /** Call it while the caller is still running synchronously, so that a BEGIN can mark it. */
  send<T>(text: unknown, route: Route<T>): T | Promise<T> {
    const { dialect, isSync, isInTransaction } = this.#connection
    // SQLite rolls back by itself after some errors.
    if (isSync && this.#open !== undefined && isInTransaction?.() === false) this.reset()
    const send = () => layerAbove.run({ fence: this, texts: [text] }, route.send)
    const steps = this.#plan(text, controlOf(text, dialect), { ...route, send })
    if (steps === undefined) return this.isBusy ? (this.sendInTurn(send) as Promise<T>) : send()
    if (isSync) return runSteps(steps())
    const run = () => inOrder(this, async () => runSteps(steps()))
    // On SQLite, a release that this statement has delayed may need its connection.
    return dialect === 'postgres' ? keepingLocks(run) : run()
  }

  /** Like `send`, for a statement whose end cannot be awaited. @throws CONFIG_INVALID if it would write unfenced */
  sendStream(text: unknown, send: () => unknown): void {
    const isInTransaction = this.#open !== undefined || this.#connection.isInTransaction?.() === true
    if (!isInTransaction && hasLocks() && isWrite(text, this.#connection.dialect)) throw streamRefusal()
    const open = this.#open
    // If a fence cannot begin, COMMIT reports that.
    const fenced =
      typeof open === 'object' && hasLocks() ? Promise.try(() => runSteps(adopt(open, true))) : undefined
    if (fenced === undefined && !this.isBusy) send()
    else void inOrder(this, () => Promise.allSettled([fenced]).then(() => void send()))
  }

  /** Sends a statement that needs no fence after those that are waiting. */
  sendInTurn<T>(send: () => T): Promise<Awaited<T>> {
    return inOrder(this, async (): Promise<Awaited<T>> => await send())
  }

  /** Forgets the open transaction, because the connection has been closed or returned. */
  reset(): void {
    const open = this.#open
    this.#open = undefined
    if (typeof open === 'object') void end(open)
  }

  /** Notes what the statement does to the transaction, and returns how to send it, unless that is as usual. */
  #plan<T>(text: unknown, control: Control | undefined, route: Route<T>): (() => Steps<T>) | undefined {
    const open = this.#open
    if (open === undefined) {
      if (control?.kind === 'begin' && !control.endsLater) return this.#begin(String(text), route)
      const isFenced = hasLocks() && needsFence(text, this.#connection.dialect)
      return isFenced ? () => this.#sendAlone(route) : undefined
    }
    if (!endsTransaction(control)) {
      const isNew = typeof open === 'object' && heldLocks().some((holding) => !open.fenced.has(holding))
      return isNew ? () => sendUnderLocks(open, route) : undefined
    }
    this.#open = undefined
    if (open === 'of Holdfast') return undefined
    const isCommit = control?.kind !== 'rollback'
    const next = control?.hasMore && BEGINS_AGAIN.test(String(text)) ? this.#opened() : undefined
    return () => this.#end(open, isCommit, route, next)
  }

  #begin<T>(text: string, route: Route<T>): (() => Steps<T>) | undefined {
    if (isOpening() || saysReadOnly(text)) {
      this.#open = 'of Holdfast' // or one that needs no fence
      return undefined
    }
    const own = this.#opened()
    return own.isManual ? () => this.#beginManual(own, route) : undefined
  }

  #opened(): LibraryTransaction {
    const own = transactionOfBegin()
    own.connection = this.#connection
    this.#open = own
    return own
  }

  *#beginManual<T>(own: LibraryTransaction, route: Route<T>): Steps<T> {
    let result: T
    try {
      result = yield* wait(route.send())
    } catch (error) {
      if (this.#open === own) this.reset()
      throw error
    }
    own.hasEnded = own.connection === undefined
    try {
      yield* adopt(own, false)
    } catch (error) {
      // A BEGIN is often outside the `try` that releases its connection.
      if (!route.mayFailAtBegin) own.checks.push(() => Promise.reject(error))
      else {
        this.reset()
        yield* this.#rollBack()
        throw error
      }
    }
    return result
  }

  *#end<T>(own: LibraryTransaction, isCommit: boolean, route: Route<T>, next?: LibraryTransaction): Steps<T> {
    try {
      if (isCommit) yield* this.#check(own)
      const result = yield* wait(route.send())
      if (next !== undefined) next.hasEnded = false
      return result
    } finally {
      const released = end(own)
      // On SQLite, the release may need this connection.
      if (this.#connection.dialect === 'postgres') yield* wait(released)
    }
  }

  *#check(own: LibraryTransaction): Steps<void> {
    try {
      yield* adopt(own, true)
      // A synchronous connection has run its checks already.
      if (!this.#connection.isSync && own.checks.length > 0) yield* wait(runChecks(own))
    } catch (error) {
      if (Object(driverErrorOf(error)).code === IN_FAILED_TRANSACTION) return // COMMIT rolls back, as it would have
      yield* this.#rollBack()
      throw error
    }
  }

  #sendAlone<T>(route: Route<T>): Steps<T> {
    const { roots, run, isInTransaction } = this.#connection
    function* afterChecks(checks: readonly Statement[]): Steps<T> {
      yield* wait(run(checks))
      return yield* wait(route.send())
    }
    return sendFenced(roots, {
      together: (checks) =>
        // Holdfast may have missed the BEGIN. The check then holds until the COMMIT.
        isInTransaction?.()
          ? runSteps(afterChecks(checks))
          : (route.sendAfter?.(checks) ?? runSteps(this.#inTransaction(afterChecks(checks)))),
      apart: async (checks) => runSteps(afterChecks(checks)),
    })
  }

  *#inTransaction<T>(work: Steps<T>): Steps<T> {
    const { run, isInTransaction } = this.#connection
    yield* wait(run([{ text: 'begin', values: [] }]))
    try {
      const result = yield* work
      if (!this.#connection.isSync || isInTransaction?.()) yield* wait(run([{ text: 'commit', values: [] }]))
      return result
    } catch (error) {
      yield* this.#rollBack()
      throw error
    }
  }

  *#rollBack(): Steps<void> {
    try {
      yield* wait(this.#connection.run([{ text: 'rollback', values: [] }]))
    } catch {
      // The transaction or the connection has already ended, and the first error explains why.
    }
  }
}

/** Lets the caller's locks fence `own`. */
function* adopt(own: LibraryTransaction, isLate: boolean): Steps<void> {
  for (const holding of heldLocks()) yield* wait(fenceTransaction(own, holding, isLate))
}

function* sendUnderLocks<T>(own: LibraryTransaction, route: Route<T>): Steps<T> {
  yield* adopt(own, true)
  return yield* wait(route.send())
}

/** The locks of a transaction with a callback are released once its library has returned the connection. */
function end(own: LibraryTransaction): Promise<unknown> | undefined {
  own.connection = undefined
  own.checks.length = 0
  if (!own.isManual) return undefined
  own.hasEnded = true
  return runAtEnd(own)
}
