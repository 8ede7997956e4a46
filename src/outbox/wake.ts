import type { Store } from '../store/store.ts'

/** The interface through which an outbox notifies a relay in the same process. */
export interface LocalRelay {
  /**
   * Registers a message of this process before its COMMIT. Otherwise, a poll between the COMMIT and `wake`
   * would attribute the message to another process and speed up polling.
   *
   * This method is not called for transactions that the application opened, because polling may be the only
   * way to find their messages.
   */
  expect(id: string): void
  /**
   * Reports committed messages in these partitions; undefined means all partitions. Returns true if the relay
   * holds all of them, so that no other process has to be notified.
   */
  wake(partitions: readonly number[] | undefined): boolean
}

/** The relays of this process. A commit wakes them even if they belong to another `createOutbox` call. */
const relays = new WeakMap<Store, Map<string, Set<LocalRelay>>>()

/** Registers a relay. Returns a function that unregisters it. */
export function addRelay(store: Store, name: string, relay: LocalRelay): () => void {
  const byName = relays.get(store) ?? new Map<string, Set<LocalRelay>>()
  relays.set(store, byName)
  const named = byName.get(name) ?? new Set<LocalRelay>()
  byName.set(name, named)
  named.add(relay)
  return () => void named.delete(relay)
}

export function expectAtRelays(store: Store, name: string, rows: readonly { readonly id: string }[]): void {
  for (const relay of relaysOf(store, name)) for (const { id } of rows) relay.expect(id)
}

/** Wakes the outbox's relays in this process. Returns true if one of them holds all the given partitions. */
export function wakeRelays(store: Store, name: string, partitions?: readonly number[]): boolean {
  let held = false
  for (const relay of relaysOf(store, name)) held = relay.wake(partitions) || held
  return held
}

function relaysOf(store: Store, name: string): Iterable<LocalRelay> {
  return relays.get(store)?.get(name) ?? []
}
