/** Tells the runner of a partition that it has work. A notice about sagas lists such partitions. */
import { Announcer, type Listening, listen } from '../../../store/notifications.ts'
import type { Store } from '../../../store/store.ts'

/** Wakes a runner if it holds a partition that matches, and returns true in that case. */
type Waker = (matches: (partition: string) => boolean) => boolean

const states = new WeakMap<Store, { readonly wakers: Set<Waker>; readonly announcer: Announcer }>()

function stateOf(store: Store) {
  const state = states.get(store) ?? { wakers: new Set<Waker>(), announcer: new Announcer(store, 'sagas') }
  states.set(store, state)
  return state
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
