/**
 * Tracks which optional operations the search has applied. An operation is *optional* if it got no response,
 * because it may never have taken effect. Identical operations form a *class*. A *use* is a list with the
 * number of applied operations of each class. Equal lists get the same id, and id 0 means that no operation
 * was applied.
 */
export class OptionalUses {
  readonly #counts: Uint32Array[]
  readonly #classes: number
  readonly #numbers = new Map<string, number>()
  readonly #next = new Map<number, number>()
  readonly #within = new Map<number, boolean>()

  constructor(classes: number) {
    this.#classes = classes
    const none = new Uint32Array(classes)
    this.#counts = [none]
    this.#numbers.set(none.join(), 0)
  }

  count(use: number, operation: number): number {
    return (this.#counts[use] as Uint32Array)[operation] as number
  }

  /** Takes the list of counts with the id `use`, adds 1 for `operation`, and returns the id of the result. */
  plus(use: number, operation: number): number {
    const at = use * this.#classes + operation
    const known = this.#next.get(at)
    if (known !== undefined) return known
    const counts = (this.#counts[use] as Uint32Array).slice()
    counts[operation] = (counts[operation] as number) + 1
    const key = counts.join()
    let number = this.#numbers.get(key)
    if (number === undefined) {
      number = this.#counts.length
      this.#counts.push(counts)
      this.#numbers.set(key, number)
    }
    this.#next.set(at, number)
    return number
  }

  /**
   * Returns whether each count in `a` is at most the same count in `b`. If so, every optional operation that
   * is still available after `b` is also available after `a`.
   */
  within(a: number, b: number): boolean {
    if (a === b || a === 0) return true
    if (b === 0) return false
    const at = a * 2_097_152 + b
    const known = this.#within.get(at)
    if (known !== undefined) return known
    const [left, right] = [this.#counts[a] as Uint32Array, this.#counts[b] as Uint32Array]
    let yes = true
    for (let i = 0; yes && i < left.length; i++) yes = (left[i] as number) <= (right[i] as number)
    if (this.#within.size > 500_000) this.#within.clear()
    this.#within.set(at, yes)
    return yes
  }
}
