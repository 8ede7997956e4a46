import type { CallRow } from '../rows/rows.ts'
import { isForReceive, type Signal } from '../rows/signals.ts'

/** Holds the signals of one saga and hands out each signal once, oldest first. */
export class Mailbox {
  /** The number of calls that are waiting for a signal. */
  waiters = 0
  /**
   * One function for each reply that the saga awaits. It looks for a reply that is still in the outbox or the
   * queue, and stores it as a signal. A timer that is due at `untilMs` calls these functions before it fires.
   */
  readonly replySources = new Set<(untilMs: number) => Promise<void>>()
  readonly #keys = new Set<string>()
  readonly #byName = new Map<string, Signal[]>()
  /** Records which calls have received each signal. Maps the signal's key to the positions of the calls. */
  readonly #receivers = new Map<string, Set<string>>()

  constructor(calls: readonly CallRow[]) {
    for (const { kind, inputHash, position } of calls)
      if (kind === 'receive' && inputHash !== null) this.receive(inputHash, position)
  }

  /** Adds signals and ignores duplicates. Returns those that it has added. */
  put(signals: readonly Signal[]): Signal[] {
    const added = signals.filter(({ key }) => !this.#keys.has(key))
    for (const signal of added) {
      this.#keys.add(signal.key)
      const named = this.#byName.get(signal.name) ?? []
      named.splice(named.findLastIndex(({ number }) => number <= signal.number) + 1, 0, signal)
      this.#byName.set(signal.name, named)
    }
    return added
  }

  /** Returns the oldest signal with this name that no call has received. */
  peek(name: string, setAside?: ReadonlySet<string>): Signal | undefined {
    return this.#byName.get(name)?.find(({ key }) => !this.#receivers.get(key)?.size && !setAside?.has(key))
  }

  /** Returns the signals of the application that no call has received. */
  unread(): Signal[] {
    const all = [...this.#byName.values()].flat()
    return all.filter((signal) => isForReceive(signal) && !this.#receivers.get(signal.key)?.size)
  }

  /**
   * Makes signals available again if their receiver was in a losing branch of `s.race`. Returns true if there
   * were any such signals.
   */
  requeue(lost: readonly CallRow[]): boolean {
    const received = lost.filter(({ kind, inputHash }) => kind === 'receive' && inputHash !== null)
    for (const { inputHash, position } of received) this.putBack(inputHash as string, position)
    return received.length > 0
  }

  putBack(key: string, position: string): void {
    this.#receivers.get(key)?.delete(position)
  }

  receive(key: string, position: string): void {
    this.#receivers.set(key, (this.#receivers.get(key) ?? new Set<string>()).add(position))
  }
}
