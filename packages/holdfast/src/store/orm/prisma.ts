import type { SendToDriver } from '../engine/engine.ts'
import { type Control, returnsRows } from '../sql/control.ts'
import { CommitGate } from './gate.ts'
import { type DetectedTransaction, noTransaction, unsupportedDriver } from './link.ts'
import type { Foreign } from './watch.ts'

const library = 'Prisma'
const SCOPE = Symbol.for('prisma.client.transaction.scope_context')

interface Open {
  readonly gate: CommitGate
  /** The number of open nested transactions, which share the id of the outermost one. */
  depth: number
}

/** Prisma hides its connection, so Holdfast sends raw queries and intercepts COMMIT in Prisma's engine. */
export function ofPrisma(tx: Foreign): DetectedTransaction {
  const dialect = tx._activeProvider === 'postgresql' ? 'postgres' : tx._activeProvider
  const engine = tx._engine
  if ((dialect !== 'postgres' && dialect !== 'sqlite') || typeof engine?.transaction !== 'function')
    throw unsupportedDriver(library)
  const scope = tx[SCOPE]
  const id = scope?.txId ?? tx[Symbol.for('prisma.client.transaction.id')]
  const stack: unknown[] | undefined = scope?.scopeState?.stack
  if (id === undefined || stack?.includes(scope.scopeId) === false) throw noTransaction(library)
  const transactions = transactionsOf(engine)
  const open = transactions.get(id) ?? { gate: new CommitGate(), depth: (stack?.length ?? 1) - 1 }
  transactions.set(id, open)

  const send: SendToDriver = async ({ text, values }) => {
    try {
      // Prisma cannot read the type `void`, which an advisory lock returns.
      if (!returnsRows(text, dialect) || text.startsWith('select pg_advisory_xact_lock('))
        return { rows: [], rowCount: await tx.$executeRawUnsafe(text, ...values) }
      const rows = await tx.$queryRawUnsafe(text, ...values)
      return { rows, rowCount: rows.length }
    } catch (error) {
      if ((error as Foreign).code !== 'P2028') throw toDriverError(error)
      transactions.delete(id)
      throw Object.assign(noTransaction(library), { cause: error })
    }
  }
  return { dialect, link: () => ({ library, gate: open.gate, send }) }
}

const engines = new WeakMap<object, Map<string, Open>>()

function transactionsOf(engine: Foreign): Map<string, Open> {
  const known = engines.get(engine)
  if (known !== undefined) return known
  const transactions = new Map<string, Open>()
  engines.set(engine, transactions)
  const direct = engine.transaction.bind(engine)
  engine.transaction = (action: 'start' | 'commit' | 'rollback', headers: unknown, about: Foreign) => {
    const id = about?.newTxId ?? about?.id
    const open = transactions.get(id)
    const send = () => direct(action, headers, about)
    if (open === undefined) return send()
    const control = nextControl(open, action)
    // Prisma rolls back by itself if its COMMIT rejects.
    const passed = open.gate.pass(control, send, async () => {})
    return control.name === undefined ? passed.finally(() => transactions.delete(id)) : passed
  }
  return transactions
}

function nextControl(open: Open, action: 'start' | 'commit' | 'rollback'): Control {
  if (action === 'start') return { kind: 'savepoint', name: String(++open.depth) }
  if (open.depth === 0) return { kind: action }
  return { kind: action === 'commit' ? 'release' : 'rollback-to', name: String(open.depth--) }
}

/** Converts a Prisma error to the shape of a driver's error, so that the adapter can translate it. */
function toDriverError(error: Foreign): unknown {
  const original = error.meta?.driverAdapterError?.cause
  const code = original?.originalCode ?? error.meta?.code
  if (code === undefined) return error
  const message = original?.originalMessage ?? error.meta.message
  return Object.assign(new Error(message, { cause: error }), { code, severity: 'ERROR' })
}
