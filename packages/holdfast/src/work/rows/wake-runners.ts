/** Tells runners that items have work. A notice about items lists their names. */

import { Announcer, type Listening, listen } from '../../store/notifications.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'

/** Wakes a runner if one of its kinds matches. Returns true if no other runner needs to be told. */
type Waker = (matches: (name: string) => boolean) => boolean

const states = new WeakMap<Store, { readonly wakers: Set<Waker>; readonly announcer: Announcer }>()

function stateOf(store: Store) {
  const state = states.get(store) ?? { wakers: new Set<Waker>(), announcer: new Announcer(store, 'work') }
  states.set(store, state)
  return state
}

/** The assignments that make a parked item due, whatever the clock does afterwards. */
export function setWoken({ dialect }: Store): Sql {
  return sql`events = 1, due_at_ms = ${dialect.nowMs}`
}

/** Call it after the commit. Sends a notification unless the only runner is in this process. */
export function wakeRunner(store: Store, name: string): void {
  const { wakers, announcer } = stateOf(store)
  for (const wake of wakers) if (wake((kind) => kind === name)) return
  announcer.announce(name)
}

/** Passes on the wake-ups of this process and, with `isListening`, those of other processes. */
export function receiveWakeUps(store: Store, wake: Waker, isListening: boolean): Listening {
  const { wakers } = stateOf(store)
  const onNotice = (notice: string | undefined) =>
    wake((kind) => !notice || `,${notice},`.includes(`,${kind},`))
  const listener = isListening ? listen(store, 'work', { onNotice }) : undefined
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
