import type { CallRow } from './rows.ts'
import type { Signal } from './signals.ts'

/** The signals of a saga that its code has not received yet, by name and in their order. */
export class Mailbox {
  readonly #signals = new Map<string, Signal>()
  /** The positions of the calls that have received each signal, without those that are known to have lost a race. */
  readonly #receivers = new Map<string, Set<string>>()

  constructor(signals: readonly Signal[], calls: readonly CallRow[]) {
    this.put(signals)
    for (const { kind, inputHash, position } of calls)
      if (kind === 'receive' && inputHash !== null) this.#receive(inputHash, position)
  }

  /** A signal that is put twice counts once. */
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

  /** Returns the signals that the losers of a race received. True if they received any. */
  giveBack(lost: readonly CallRow[]): boolean {
    const received = lost.filter(({ kind, inputHash }) => kind === 'receive' && inputHash !== null)
    for (const { inputHash, position } of received) this.#receivers.get(inputHash as string)?.delete(position)
    return received.length > 0
  }

  #receive(key: string, position: string): void {
    this.#receivers.set(key, (this.#receivers.get(key) ?? new Set<string>()).add(position))
  }
}
