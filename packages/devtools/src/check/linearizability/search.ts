// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
/**
 * The general linearizability search: just-in-time linearization (Lowe, "Testing for linearizability", 2017).
 *
 * The search passes through the history once and keeps every possible *configuration*: a model state, plus
 * the set of operations in flight that have already taken effect. At each response, it applies operations in
 * flight until the responding operation has taken effect, and drops the configurations in which that is
 * impossible. If none remains, the history is not linearizable. Only the current configurations are kept in
 * memory.
 *
 * Three reductions shrink the search without losing a valid order:
 * - A read in flight takes effect as soon as the state matches its result. A write of the current value must
 *   not be treated this way: in `write 1`, `write 2`, `read 2`, `read 1`, a second `write 1` that stays in
 *   flight is needed just before the last read.
 * - Operations of one class (same name, argument and result) are interchangeable, so only the operation that
 *   completes first is tried. Steps of a multi-step operation are exempt, because later steps wait for them.
 * - Operations without a response are optional. A configuration is dropped if another configuration is equal
 *   except that it has used fewer optional operations.
 */
import { Configurations, MASK, STATE, USE } from './configurations.ts'
import type { Model } from './model.ts'
import type { Operation } from './operation.ts'
import { OptionalUses } from './optional-uses.ts'
import { REFUSED, States } from './states.ts'
import { classify, type Timeline, timelineOf } from './timeline.ts'

export type SearchResult =
  | { readonly kind: 'linearizable' }
  | {
      readonly kind: 'stuck'
      /** The index of the operation at which the search failed. */
      readonly operation: number
      /** Examples of the object's possible states when the search failed. */
      readonly states: readonly unknown[]
    }
  | { readonly kind: 'gave-up'; readonly reason: string }

interface SearchLimits {
  /** Returns true when time is up. */
  readonly expired?: (() => boolean) | undefined
  /** The maximum number of search states (configurations) in memory. Default 4 million. */
  readonly maxConfigurations?: number | undefined
}

const STATES_SHOWN_MAX = 16

/** Searches for an order of the operations that both real time and the model allow. */
export function searchLinearization(
  operations: readonly Operation[],
  model: Model,
  limits: SearchLimits = {},
): SearchResult {
  return new LinearizationSearch(operations, model, limits).run()
}

const NO_STEP = -2
const FIRST_STEP = -1

/** Links each step to the step before it. Returns undefined if there are no multi-step operations. */
function previousSteps(operations: readonly Operation[]): Int32Array | undefined {
  if (!operations.some(({ after }) => after !== undefined)) return undefined
  const places = new Map(operations.map((operation, i) => [operation, i]))
  return Int32Array.from(operations, ({ partOf, after }) => {
    if (partOf === undefined) return NO_STEP
    return after === undefined ? FIRST_STEP : places.get(after)!
  })
}

class LinearizationSearch {
  readonly #timeline: Timeline
  readonly #states: States
  readonly #classOf: Int32Array
  readonly #optionalClasses: readonly number[]
  readonly #optionalOf: Int32Array
  readonly #uses: OptionalUses
  readonly #readOnly: Uint8Array
  readonly #previousStep: Int32Array | undefined
  readonly #limits: SearchLimits
  readonly #maxConfigurations: number

  /** The running operations, ordered by completion time. Excludes operations without a response. */
  readonly #inFlight: number[] = []
  /** Counts the invocations that never get a response. Identical operations share a counter. */
  readonly #available: Uint32Array
  /** 1 for each operation that has completed. */
  readonly #ended: Uint8Array
  /** Prevents one call of `#expand` from trying two identical operations. */
  readonly #tried: Int32Array
  #expansion = 0
  #current: Configurations
  #next: Configurations
  #work = 0

  constructor(operations: readonly Operation[], model: Model, limits: SearchLimits) {
    const { classes, classOf, optionalClasses, optionalOf } = classify(operations, model)
    const timeline = timelineOf(operations)
    const uses = new OptionalUses(optionalClasses.length)
    this.#readOnly = Uint8Array.from(classes, (operation) => (model.readOnly?.(operation) === true ? 1 : 0))
    this.#previousStep = previousSteps(operations)
    this.#ended = new Uint8Array(classOf.length)
    this.#timeline = timeline
    this.#states = new States(model, classes)
    this.#classOf = classOf
    this.#optionalClasses = optionalClasses
    this.#optionalOf = optionalOf
    this.#uses = uses
    this.#limits = limits
    this.#maxConfigurations = limits.maxConfigurations ?? 4_000_000
    this.#available = new Uint32Array(optionalClasses.length)
    this.#tried = new Int32Array(classOf.length + 1)
    const words = Math.ceil(Math.max(1, timeline.slots) / 32)
    this.#current = new Configurations(words, uses)
    this.#next = new Configurations(words, uses)
  }

  run(): SearchResult {
    const { events, slotOf } = this.#timeline
    const current = this.#current
    const at = current.draft()
    current.data.fill(0, at, at + current.stride)
    current.data[at + STATE] = this.#states.initial()
    current.add()
    for (const event of events) {
      if (event >= 0) {
        this.#invoke(event)
        continue
      }
      const operation = ~event
      const reason = this.#complete(slotOf[operation]!)
      if (reason !== undefined) return { kind: 'gave-up', reason }
      if (this.#next.length === 0) {
        return { kind: 'stuck', operation, states: this.#possibleStates() }
      }
      this.#inFlight.splice(this.#inFlight.indexOf(operation), 1)
      this.#ended[operation] = 1
      const old = this.#current
      this.#current = this.#next
      this.#next = old
      if (this.#states.needsPruning) this.#pruneStates()
    }
    return { kind: 'linearizable' }
  }

  #invoke(operation: number): void {
    const optional = this.#optionalOf[operation]!
    if (optional >= 0) {
      this.#available[optional]!++
      return
    }
    const { slotOf, completedAt } = this.#timeline
    const kind = this.#classOf[operation]!
    let i = this.#inFlight.length
    while (i > 0 && completedAt[this.#inFlight[i - 1]!]! > completedAt[operation]!) i--
    this.#inFlight.splice(i, 0, operation)
    if (this.#readOnly[kind] === 0) return
    const { data, stride, length } = this.#current
    const slot = slotOf[operation]!
    const word = MASK + (slot >> 5)
    const bit = 1 << (slot & 31)
    for (let at = 0; at < length * stride; at += stride) {
      const state = data[at + STATE]!
      if (state >= 0 && !this.#mustWait(operation, data, at) && this.#states.step(state, kind) !== REFUSED)
        data[at + word]! |= bit
    }
  }

  /**
   * Handles the response of the operation in `slot`. The operation must have taken effect by now, so only
   * matching search states are copied to `#next`. Returns a reason if a limit was reached.
   */
  #complete(slot: number): string | undefined {
    const current = this.#current
    const next = this.#next
    const word = MASK + (slot >> 5)
    const bit = 1 << (slot & 31)
    // `#expand` appends rows, and this loop visits the new rows too.
    for (let row = 0; row < current.length; row++) {
      const at = row * current.stride
      if (current.data[at + STATE]! < 0 || (current.data[at + word]! & bit) !== 0) continue
      this.#expand(at)
      if (++this.#work % 1024 === 0 && this.#limits.expired?.() === true) return 'time is up'
      if (current.length > this.#maxConfigurations) {
        return `there are more than ${this.#maxConfigurations} ways to order the operations in flight`
      }
    }
    next.clear()
    const { data, stride, length } = current
    for (let at = 0; at < length * stride; at += stride) {
      if (data[at + STATE]! < 0 || (data[at + word]! & bit) === 0) continue
      const to = next.draft()
      next.data.set(data.subarray(at, at + stride), to)
      next.data[to + word]! &= ~bit
      next.add()
    }
    return undefined
  }

  #expand(from: number): void {
    const current = this.#current
    const state = current.data[from + STATE]!
    const mark = ++this.#expansion
    for (const operation of this.#inFlight) {
      const slot = this.#timeline.slotOf[operation]!
      if ((current.data[from + MASK + (slot >> 5)]! & (1 << (slot & 31))) !== 0) continue
      const kind = this.#classOf[operation]!
      // Skip reads: every read that matches this state has already been applied.
      if (this.#readOnly[kind] === 1 || this.#mustWait(operation, current.data, from)) continue
      // If several operations are identical, try only the first. A step of a multi-step operation is always
      // tried, because the following steps depend on it.
      if (this.#tried[kind] === mark && (this.#previousStep?.[operation] ?? NO_STEP) === NO_STEP) continue
      this.#tried[kind] = mark
      const after = this.#states.step(state, kind)
      if (after === REFUSED) continue
      const to = current.draft()
      current.data.copyWithin(to, from, from + current.stride)
      current.data[to + STATE] = after
      current.data[to + MASK + (slot >> 5)]! |= 1 << (slot & 31)
      this.#applyReads(to, after)
      current.add()
    }
    const use = current.data[from + USE]!
    for (let optional = 0; optional < this.#optionalClasses.length; optional++) {
      if (this.#uses.count(use, optional) >= this.#available[optional]!) continue
      const after = this.#states.step(state, this.#optionalClasses[optional]!)
      if (after === REFUSED || after === state) continue
      const to = current.draft()
      current.data.copyWithin(to, from, from + current.stride)
      current.data[to + STATE] = after
      current.data[to + USE] = this.#uses.plus(use, optional)
      this.#applyReads(to, after)
      current.add()
    }
  }

  /** Keeps the steps of an operation in order. Returns true until the previous step has taken effect. */
  #mustWait(operation: number, data: Int32Array, at: number): boolean {
    if (this.#previousStep === undefined) return false
    const before = this.#previousStep[operation]!
    if (before < 0 || this.#ended[before] === 1) return false
    const slot = this.#timeline.slotOf[before]!
    return (data[at + MASK + (slot >> 5)]! & (1 << (slot & 31))) === 0
  }

  /** Marks each running read as applied if its result matches `state`. */
  #applyReads(at: number, state: number): void {
    const { data } = this.#current
    for (const operation of this.#inFlight) {
      if (this.#readOnly[this.#classOf[operation]!] === 0) continue
      const slot = this.#timeline.slotOf[operation]!
      const word = at + MASK + (slot >> 5)
      const bit = 1 << (slot & 31)
      if (
        (data[word]! & bit) === 0 &&
        !this.#mustWait(operation, data, at) &&
        this.#states.step(state, this.#classOf[operation]!) !== REFUSED
      ) {
        data[word]! |= bit
      }
    }
  }

  #possibleStates(): unknown[] {
    const { data, stride, length } = this.#current
    const seen = new Set<number>()
    for (let at = 0; at < length * stride && seen.size < STATES_SHOWN_MAX; at += stride) {
      if (data[at + STATE]! >= 0) seen.add(data[at + STATE]!)
    }
    return [...seen].map((number) => this.#states.state(number))
  }

  #pruneStates(): void {
    const { data, stride, length } = this.#current
    const live = new Set<number>()
    for (let at = 0; at < length * stride; at += stride) if (data[at]! >= 0) live.add(data[at]!)
    const numbers = this.#states.keepOnly(live)
    const old = data.slice(0, length * stride)
    this.#current.clear()
    for (let at = 0; at < old.length; at += stride) {
      if (old[at]! < 0) continue
      const to = this.#current.draft()
      this.#current.data.set(old.subarray(at, at + stride), to)
      this.#current.data[to + STATE] = numbers.get(old[at]!)!
      this.#current.add()
    }
  }
}
