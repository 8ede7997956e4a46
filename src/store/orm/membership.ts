import { isHoldfastError } from '../../core/errors/errors.ts'
import { borrowedClients, type ClientOwner } from '../engine/borrowed-client.ts'
import type { Engine, Membership, SendToDriver } from '../engine/engine.ts'
import type { StatementPromise } from '../engine/statement-promise.ts'
import { isWrite } from '../sql/is-write.ts'
import type { GateCall } from './gate.ts'
import { type LibraryLink, noTransaction } from './link.ts'

/** Registers a Holdfast call with a library's transaction, so that COMMIT waits for the call to finish. */
export function enterGate(
  engine: Engine,
  linking: LibraryLink | Promise<LibraryLink>,
  hasCallback: boolean,
): Membership {
  const call: GateCall = { hasCallback }
  let link: LibraryLink | undefined
  let hasLeft = false

  function enter(found: LibraryLink): void {
    if (found.gate.isOver) throw noTransaction(found.library)
    link = found
    if (!hasLeft) found.gate.calls.add(call)
  }

  const entered = linking instanceof Promise ? linking.then(enter) : void enter(linking)
  entered?.catch(() => {}) // the first statement reports the error

  const send: SendToDriver = (statement) => {
    if (link === undefined) return (entered as Promise<void>).then(() => send(statement))
    const open = link
    const { gate } = open
    if (
      gate.onFailure === undefined &&
      !engine.dialect.singleWriter &&
      gate.calls.has(call) &&
      isWrite(statement.text)
    )
      gate.noteWrite(() => open.send({ text: 'select 1', values: [] }), open.reportFailures?.() === false)
    // Queue the check for an open transaction together with the statement, to keep concurrent calls in order.
    const probed =
      open.isUncertain && gate.phase === 'unknown' ? gate.send(call, () => probe(open)) : undefined
    if (probed === undefined) return gate.send(call, () => open.send(statement))
    const sent = gate.send(call, () =>
      gate.phase === 'open'
        ? open.send(statement)
        : probed.then(() => Promise.reject(noTransaction(open.library))),
    )
    return Promise.all([probed, sent]).then(([, result]) => result)
  }

  /** If no transaction was open, unregisters the call so that it cannot fail the next transaction. */
  function failed(error: unknown): never {
    if (link?.gate.calls.has(call) && link.gate.lateUndo === undefined) link.gate.onFailure?.(error)
    if (isHoldfastError(error, 'CONFIG_INVALID') && link?.gate.phase !== 'open') {
      link?.gate.calls.delete(call)
      // No COMMIT will report this failure, so raise an unhandled rejection.
      if (call.promise?.observed === false) void call.promise.then()
    }
    throw error
  }

  return {
    statements: engine.adopt((statement) => send(statement).catch(failed)),
    hold(promise: StatementPromise<unknown>) {
      call.promise = promise
    },
    leave() {
      hasLeft = true
      link?.gate.calls.delete(call)
    },
    doom(cause) {
      call.isDoomed = true
      ownerOf(link)?.doom(cause)
    },
    afterCommit(hook) {
      if (link?.afterCommit !== undefined) link.afterCommit(hook)
      else (ownerOf(link) ?? link?.gate)?.afterCommit(hook)
    },
  }
}

function ownerOf(link: LibraryLink | undefined): ClientOwner | undefined {
  return link?.client && borrowedClients.get(link.client)?.owner
}

/**
 * Checks that a transaction is open by sending SAVEPOINT, which PostgreSQL rejects outside a transaction. One
 * check per connection is enough, because Holdfast intercepts every later BEGIN.
 */
async function probe({ gate, send, library }: LibraryLink): Promise<void> {
  if (gate.phase !== 'unknown') return
  try {
    await send({ text: 'savepoint holdfast_probe; release savepoint holdfast_probe', values: [] })
    if (gate.phase === 'unknown') gate.observe('found-open')
  } catch (error) {
    throw (error as { code?: string }).code === '25P01' ? noTransaction(library) : error
  }
}
