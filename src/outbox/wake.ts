import type { Store } from '../store/store.ts'

/** The calls by which outboxes notify a relay of the same process. */
export interface LocalRelay {
  /**
   * Announces a message before its COMMIT; `wake` follows after it. A poll between the two would otherwise attribute the
   * message to another process. Not called for joined transactions, because only a poll may find their messages.
   */
  expect(id: string): void
  /**
   * Reports committed messages in these partitions; undefined means all partitions. Returns true if the relay holds all of
   * them, so that no other process has to be notified.
   */
  wake(partitions: readonly number[] | undefined): boolean
}

/** The relays of this process. A commit wakes them even if they belong to another `createOutbox` call. */
const relays = new WeakMap<Store, Map<string, Set<LocalRelay>>>()

/** Adds a relay to the list. Returns the function that removes it. */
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

/** Returns true if one relay holds all these partitions. */
export function wakeRelays(store: Store, name: string, partitions?: readonly number[]): boolean {
  let held = false
  for (const relay of relaysOf(store, name)) held = relay.wake(partitions) || held
  return held
}

function relaysOf(store: Store, name: string): Iterable<LocalRelay> {
  return relays.get(store)?.get(name) ?? []
}
