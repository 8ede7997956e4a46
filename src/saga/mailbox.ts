import type { CallRow } from './rows.ts'
import type { Signal } from './signals.ts'

/** The signals of a saga that its code has not received yet, by name and in their order. */
export class Mailbox {
  readonly #signals = new Map<number, Signal>()
  readonly #received = new Set<number>()

  constructor(signals: readonly Signal[], calls: readonly CallRow[]) {
    this.put(signals)
    for (const { kind, inputHash } of calls)
      if (kind === 'receive' && inputHash !== null) this.#received.add(Number(inputHash))
  }

  /** A signal that is put twice counts once. */
  put(signals: readonly Signal[]): void {
    for (const signal of signals) this.#signals.set(signal.number, signal)
  }

  take(name: string): Signal | undefined {
    let first: Signal | undefined
    for (const signal of this.#signals.values())
      if (
        signal.name === name &&
        !this.#received.has(signal.number) &&
        signal.number < (first?.number ?? Infinity)
      )
        first = signal
    if (first !== undefined) this.#received.add(first.number)
    return first
  }

  /** Returns the signals that the losers of a race received, unless a later call has received them. */
  giveBack(lost: readonly CallRow[], calls: Iterable<CallRow>): void {
    const numbers = new Set(
      lost.flatMap((row) => (row.kind === 'receive' ? [Number(row.inputHash ?? 0)] : [])),
    )
    if (numbers.size === 0) return
    const others = new Set(lost)
    for (const row of calls)
      if (row.kind === 'receive' && !others.has(row)) numbers.delete(Number(row.inputHash ?? 0))
    for (const number of numbers) this.#received.delete(number)
  }
}
