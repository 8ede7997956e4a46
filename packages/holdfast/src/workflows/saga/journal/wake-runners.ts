/** Tells the runner of a partition that it has work. A notice about sagas lists such partitions. */

import { IS_SNAPSHOT_OLD } from '../../../primitives/worker/due-floor.ts'
import { Announcer, type Listening, listen } from '../../../store/notifications.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'

/** Wakes a runner if it holds a partition that matches, and returns true in that case. */
type Waker = (matches: (partition: string) => boolean) => boolean

const states = new WeakMap<Store, { readonly wakers: Set<Waker>; readonly announcer: Announcer }>()

function stateOf(store: Store) {
  const state = states.get(store) ?? { wakers: new Set<Waker>(), announcer: new Announcer(store, 'sagas') }
  states.set(store, state)
  return state
}

/** The assignments that set a due saga's `events`. Under an old snapshot, they put it above its runner's floor instead. */
export async function setWoken(tx: Transaction, events = sql`1`): Promise<Sql> {
  const { store } = tx
  const isOld =
    store.dialect.name === 'postgres' &&
    (await tx.query(sql`select 1 as found where ${IS_SNAPSHOT_OLD}`)).length > 0
  return isOld ? sql`events = 0, due_at_ms = ${store.dialect.nowMs}` : sql`events = ${events}`
}

/** Call it after the commit. Sends a notification only if no runner of this process holds the partition. */
export function wakeRunner(store: Store, partition: string): void {
  const { wakers, announcer } = stateOf(store)
  for (const wake of wakers) if (wake((held) => held === partition)) return
  announcer.announce(partition)
}

/** Passes on the wake-ups of this process and, with `isListening`, those of other processes. */
export function receiveWakeUps(store: Store, wake: Waker, isListening: boolean): Listening {
  const { wakers } = stateOf(store)
  const onNotice = (notice: string | undefined) =>
    wake((held) => !notice || `,${notice},`.includes(`,${held},`))
  const listener = isListening ? listen(store, 'sagas', { onNotice }) : undefined
  wakers.add(wake)
  return {
    get working() {
      return listener?.working === true
    },
    async stop() {
      wakers.delete(wake)
      await listener?.stop()
    },
  }
}
