import type { CallRow } from '../journal/rows.ts'
import type { Signal } from '../journal/signals.ts'

/** Holds the signals of one saga and hands out each signal once, oldest first. */
export class Mailbox {
  readonly #signals = new Map<string, Signal>()
  /** Records which calls have received each signal. Maps the signal's key to the positions of the calls. */
  readonly #receivers = new Map<string, Set<string>>()

  constructor(signals: readonly Signal[], calls: readonly CallRow[]) {
    this.put(signals)
    for (const { kind, inputHash, position } of calls)
      if (kind === 'receive' && inputHash !== null) this.#receive(inputHash, position)
  }

  /** Adds signals and ignores duplicates. */
  put(signals: readonly Signal[]): void {
    for (const signal of signals) this.#signals.set(signal.key, signal)
  }

  take(name: string, position: string): Signal | undefined {
    let first: Signal | undefined
    for (const signal of this.#signals.values())
      if (
        signal.name === name &&
        !this.#receivers.get(signal.key)?.size &&
        signal.number < (first?.number ?? Infinity)
      )
        first = signal
    if (first !== undefined) this.#receive(first.key, position)
    return first
  }

  /**
   * Makes signals available again if their receiver was in a losing branch of `s.race`. Returns true if there
   * were any such signals.
   */
  requeue(lost: readonly CallRow[]): boolean {
    const received = lost.filter(({ kind, inputHash }) => kind === 'receive' && inputHash !== null)
    for (const { inputHash, position } of received) this.#receivers.get(inputHash as string)?.delete(position)
    return received.length > 0
  }

  #receive(key: string, position: string): void {
    this.#receivers.set(key, (this.#receivers.get(key) ?? new Set<string>()).add(position))
  }
}
