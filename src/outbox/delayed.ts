import { failpoint } from '../core/failpoint.ts'
import type { SqlValue } from '../store/sql.ts'
import { DELETE_OPTIONS } from './deleter.ts'
import type { RelayContext } from './relay-context.ts'
import { lockLater, moveLater, readLater } from './relay-statements.ts'

/** A delayed message of another process is noticed within this time, or within the pause between two polls. */
export const LATER_POLL_MS = 1_000

/** Limit of the delayed messages that one transaction makes ready. */
const MOVE_MAX = 500

/** Makes the delayed messages ready that are due, and sets the time of the next call. Returns whether it found any. */
export async function moveDue(context: RelayContext): Promise<boolean> {
  const { store, outbox, partitions } = context
  const { clock } = store
  // Before the read, because a message that is put aside meanwhile asks for an earlier call.
  context.nextLaterAtMs = clock.monotonic() + LATER_POLL_MS
  const first = await store.read<{ id: SqlValue; wait_ms: SqlValue }>(
    readLater(store, outbox.name, [...partitions.keys()], MOVE_MAX),
  )
  const due = first.filter((row) => Number(row.wait_ms) <= 0)
  if (due.length > 0) {
    await makeReady(
      context,
      due.map(({ id }) => id),
    )
    await failpoint('outbox.relay.moved')
  }
  const next = first[due.length]
  const waitMs = next === undefined && first.length === MOVE_MAX ? 0 : Number(next?.wait_ms ?? LATER_POLL_MS)
  context.nextLaterAtMs = Math.min(context.nextLaterAtMs, clock.monotonic() + waitMs)
  return due.length > 0
}

async function makeReady({ store }: RelayContext, ids: readonly SqlValue[]): Promise<void> {
  await store.transaction(async (tx) => {
    const locked = await tx.query<{ id: SqlValue }>(lockLater(store, ids))
    if (locked.length === 0) return
    const [insert, remove] = moveLater(
      store,
      locked.map(({ id }) => id),
    )
    await tx.execute(insert)
    await failpoint('outbox.relay.moving')
    await tx.execute(remove)
  }, DELETE_OPTIONS)
}
