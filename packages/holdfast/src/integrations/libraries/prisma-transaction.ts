import type { AdapterResult, AdapterStatement } from '../../api/adapter/adapter.ts'
import type { SendToDriver } from '../../store/engine/engine.ts'
import { isBranchEnd } from '../../store/orm/branch-end.ts'
import { driverErrorOf } from '../../store/orm/driver-error.ts'
import { CommitGate, transactionEndedError } from '../../store/orm/gate.ts'
import { type DetectedTransaction, noTransaction } from '../../store/orm/link.ts'
import type { Foreign } from '../../store/orm/watch.ts'
import { type Control, controlOf, endsTransaction, returnsRows } from '../../store/sql/control.ts'

const library = 'Prisma'
const SCOPE = Symbol.for('prisma.client.transaction.scope_context')

interface Open {
  readonly gate: CommitGate
  /** The number of open nested transactions, which share the id of the outermost one. */
  depth: number
  /** The requests in flight. One request can send several statements. */
  readonly requests: Set<Promise<unknown>>
  /** True once only the statements of branch-end.ts may pass. */
  isEnding?: boolean
}

export async function queryPrisma(
  tx: Foreign,
  { text, values, returnsRows }: AdapterStatement,
): Promise<AdapterResult> {
  // Prisma cannot read the type `void`, which these functions return.
  if (!returnsRows || /^select pg_(?:advisory_xact_lock|notify)\(/.test(text))
    return { rows: [], rowCount: await tx.$executeRawUnsafe(text, ...values) }
  const rows = await tx.$queryRawUnsafe(text, ...values)
  return { rows, rowCount: rows.length }
}

/** Prisma hides its connection, so Holdfast sends raw queries and intercepts COMMIT in Prisma's engine. */
export function ofPrisma(tx: Foreign, dialect: 'postgres' | 'sqlite'): DetectedTransaction {
  const scope = tx[SCOPE]
  const id = idOf(tx)
  const stack: unknown[] | undefined = scope?.scopeState?.stack
  if (id === undefined || stack?.includes(scope.scopeId) === false) throw noTransaction(library)
  const transactions = transactionsOf(tx)
  const open = transactions.get(id) ?? {
    gate: new CommitGate(),
    depth: (stack?.length ?? 1) - 1,
    requests: new Set(),
  }
  transactions.set(id, open)

  const send: SendToDriver = async ({ text, values }) => {
    try {
      return await queryPrisma(tx, { text, values: [...values], returnsRows: returnsRows(text, dialect) })
    } catch (error) {
      if ((error as Foreign).code !== 'P2028') throw driverErrorOf(error)
      transactions.delete(id)
      throw Object.assign(noTransaction(library), { cause: error })
    }
  }
  return { link: () => ({ library, gate: open.gate, send }) }
}

function idOf(tx: Foreign): Foreign {
  return tx[SCOPE]?.txId ?? tx[Symbol.for('prisma.client.transaction.id')]
}

export async function endBranchOfPrisma(tx: Foreign): Promise<void> {
  const open = transactionsOf(tx).get(idOf(tx))
  if (open === undefined) throw noTransaction(library)
  await endRequests(open)
}

async function endRequests(open: Open): Promise<void> {
  open.isEnding = true
  await Promise.allSettled(open.requests)
}

const engines = new WeakMap<object, Map<string, Open>>()

function transactionsOf(tx: Foreign): Map<string, Open> {
  const engine = tx._engine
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
    const pass = () => open.gate.pass(control, send, async () => {})
    const hasLateRequests = open.requests.size > 0 && open.gate.lateUndo !== undefined
    const passed = control.kind === 'commit' && hasLateRequests ? endRequests(open).then(pass) : pass()
    return control.name === undefined ? passed.finally(() => transactions.delete(id)) : passed
  }
  watchRequests(tx._requestHandler, transactions)
  return transactions
}

/** The handler sees each request alone. The engine would get those of one tick as a batch. */
function watchRequests(handler: Foreign, transactions: ReadonlyMap<string, Open>): void {
  const direct = handler.request.bind(handler)
  handler.request = (request: Foreign) => {
    const open = transactions.get(request.transaction?.id)
    if (open === undefined) return direct(request)
    const text = request.protocolQuery.query.arguments?.query
    if (open.isEnding && !isBranchEnd(text)) return Promise.reject(transactionEndedError())
    const { lateUndo } = open.gate
    const control = lateUndo?.isWatching() ? controlOf(text, 'postgres') : undefined
    if (endsTransaction(control) && !isBranchEnd(text)) return Promise.reject(transactionEndedError())
    lateUndo?.noteControl(control)
    const running = direct(request)
    // A request that began before the callback returned can also send a statement afterwards.
    if (lateUndo?.isWatching()) lateUndo.follow(running)
    else running.catch(() => lateUndo?.follow(running))
    open.requests.add(running)
    return running.finally(() => open.requests.delete(running))
  }
}

function nextControl(open: Open, action: 'start' | 'commit' | 'rollback'): Control {
  if (action === 'start') return { kind: 'savepoint', name: String(++open.depth) }
  if (open.depth === 0) return { kind: action }
  return { kind: action === 'commit' ? 'release' : 'rollback-to', name: String(open.depth--) }
}
