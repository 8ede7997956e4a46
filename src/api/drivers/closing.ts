/**
 * Closing waits for statements and connections, each with its own timeout or none. If a database is frozen, or down
 * behind a proxy, those waits add up to minutes. So while a store is closing, Holdfast checks whether its database still
 * replies, and abandons the store if it does not. A database that replies gets all the time that it needs.
 */

import type { Log } from '../../core/diagnostics/log.ts'
import { systemClock } from '../../core/time/clock.ts'
import { DRAIN_TIMEOUT_MS } from '../../primitives/worker/drain.ts'
import type { OpenListenClient } from '../../store/engine/listen-client.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import { cancelLogins } from '../../store/postgres/postgres-sockets.ts'
import type { Store } from '../../store/store.ts'
import { awaitReply, isLateReply } from '../../store/transaction/await-reply.ts'

interface Closing {
  readonly store: Store
  readonly log: Log
}

const PROBE_TIMEOUT_MS = 5_000
const CANCEL_INTERVAL_MS = 50

/** Runs `close`, and abandons each of the stores whose database is silent when the drain timeout has passed. */
export async function closeWithinTimeout(all: readonly Closing[], close: () => Promise<void>): Promise<void> {
  const closed = new AbortController()
  for (const one of all) abandonIfSilent(one, closed.signal).catch(() => {})
  await close().finally(() => closed.abort())
}

async function abandonIfSilent({ store, log }: Closing, closed: AbortSignal): Promise<void> {
  const engine = engineOf(store)
  await systemClock.sleep(DRAIN_TIMEOUT_MS - PROBE_TIMEOUT_MS, closed)
  const open = engine.listenClients?.()
  if (open === undefined || engine.pool === undefined) return
  while (!(await isSilent(open))) await systemClock.sleep(PROBE_TIMEOUT_MS, closed)
  if (!closed.aborted) log.warn('the database is not responding; closing without waiting for it')
  await store.abandon()
  // The pool replaces each cancelled login while it has requests in its queue.
  for (; ; await systemClock.sleep(CANCEL_INTERVAL_MS, closed)) cancelLogins(engine.pool)
}

/** Uses a new connection, because the pool may be full or closed. An error counts as a reply. */
async function isSilent(open: OpenListenClient): Promise<boolean> {
  const opening = open()
  const replied = opening.then((client) => client.query('select 1'))
  const isLate = await awaitReply(PROBE_TIMEOUT_MS, replied).then(() => false, isLateReply)
  opening.then((client) => client.end()).catch(() => {})
  return isLate
}
