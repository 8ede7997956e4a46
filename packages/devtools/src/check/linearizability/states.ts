import { canonical } from 'holdfast/internal'
import type { Model, ModelOperation } from './model.ts'

/** The result of `step` if the operation's result is impossible in the given state. */
export const REFUSED = -1

const UNKNOWN = -2
/** Up to this many distinct operations, the transition cache uses arrays. Above it, it uses a map. */
const ROW_MAX = 512
const STATES_MAX = 50_000

/** Assigns ids to model states, and caches the results of `model.step`. Equal states share an id. */
export class States {
  readonly #model: Model
  readonly #classes: readonly ModelOperation[]
  #states: unknown[] = []
  #numbers = new Map<string | number, number | number[]>()
  #rows: Int32Array[] = []
  #steps = new Map<number, number>()
  #keepMax = STATES_MAX

  constructor(model: Model, classes: readonly ModelOperation[]) {
    this.#model = model
    this.#classes = classes
  }

  initial(): number {
    return this.#idOf(this.#model.init())
  }

  state(number: number): unknown {
    return this.#states[number]
  }

  /** Returns the id of the next state, or `REFUSED` if the operation's result is impossible. */
  step(state: number, operation: number): number {
    if (this.#classes.length <= ROW_MAX) {
      const row = this.#rows[state] as Int32Array
      const known = row[operation] as number
      if (known !== UNKNOWN) return known
      const next = this.#callModel(state, operation)
      row[operation] = next
      return next
    }
    const at = state * this.#classes.length + operation
    const known = this.#steps.get(at)
    if (known !== undefined) return known
    const next = this.#callModel(state, operation)
    this.#steps.set(at, next)
    return next
  }

  /** True if the cache is so large that the caller should remove unused states with `keepOnly`. */
  get needsPruning(): boolean {
    return this.#states.length > this.#keepMax || this.#steps.size > 1_000_000
  }

  /** Removes all states except `live`. Returns a map from old ids to new ids. */
  keepOnly(live: Iterable<number>): Map<number, number> {
    const kept = new Map<number, number>()
    const states = this.#states
    this.#states = []
    this.#numbers = new Map()
    this.#rows = []
    this.#steps = new Map()
    for (const old of live) if (!kept.has(old)) kept.set(old, this.#idOf(states[old]))
    this.#keepMax = Math.max(STATES_MAX, 2 * kept.size)
    return kept
  }

  #callModel(state: number, operation: number): number {
    const next = this.#model.step(this.#states[state], this.#classes[operation] as ModelOperation)
    return next === undefined ? REFUSED : this.#idOf(next)
  }

  #idOf(state: unknown): number {
    const { hash, equal } = this.#model
    let key: string | number = 0 // with `equal` but without `hash`, all states share one bucket
    if (hash !== undefined) key = hash(state)
    else if (equal === undefined) key = typeof state === 'number' ? state : canonical(state)
    const found = this.#numbers.get(key)
    if (found === undefined) {
      const number = this.#add(state)
      this.#numbers.set(key, number)
      return number
    }
    if (equal === undefined) return (typeof found === 'number' ? found : found[0]) as number
    // Hashes can collide, so compare the states.
    const candidates = typeof found === 'number' ? [found] : found
    for (const number of candidates) if (equal(this.#states[number], state)) return number
    const number = this.#add(state)
    this.#numbers.set(key, [...candidates, number])
    return number
  }

  #add(state: unknown): number {
    const number = this.#states.length
    this.#states.push(state)
    if (this.#classes.length <= ROW_MAX) this.#rows.push(new Int32Array(this.#classes.length).fill(UNKNOWN))
    return number
  }
}
