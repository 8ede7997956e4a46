// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { canonical } from 'holdfast/internal'
import type { Model, ModelOperation } from './model.ts'
import type { Operation } from './operation.ts'

/** Groups operations into classes. The operations of a class have the same name, argument and result. */
interface Classes {
  readonly classes: readonly ModelOperation[]
  readonly classOf: Int32Array
  /** The classes of operations without a response. `optionalOf[operation]` is an index here, or -1. */
  readonly optionalClasses: readonly number[]
  readonly optionalOf: Int32Array
}

export function classify(operations: readonly Operation[], model: Model): Classes {
  const classes: ModelOperation[] = []
  const classOf = new Int32Array(operations.length)
  const optionalClasses: number[] = []
  const optionalOf = new Int32Array(operations.length).fill(-1)
  const numbers = new Map<string, number>()
  const optionals = new Map<number, number>()
  operations.forEach((operation, i) => {
    const { f, input, output, known, process } = operation
    const who = model.perProcess === true ? `${canonical(process)} ` : ''
    const key = `${who}${f} ${canonical(input)} ${known ? canonical(output) : '?'}`
    let number = numbers.get(key)
    if (number === undefined) {
      number = classes.length
      numbers.set(key, number)
      classes.push({ process, f, input, output, known })
    }
    classOf[i] = number
    if (known) return
    let optional = optionals.get(number)
    if (optional === undefined) {
      optional = optionalClasses.length
      optionals.set(number, optional)
      optionalClasses.push(number)
    }
    optionalOf[i] = optional
  })
  return { classes, classOf, optionalClasses, optionalOf }
}

export interface Timeline {
  /** The events in history order: `i` is the invocation of operation `i`, and `~i` is its response. */
  readonly events: Int32Array
  readonly completedAt: Float64Array
  /**
   * Assigns each operation a bit in the search's bit mask. The bit is reused after the operation completes.
   * Operations without a response get -1.
   */
  readonly slotOf: Int32Array
  readonly slots: number
}

export function timelineOf(operations: readonly Operation[]): Timeline {
  const completedAt = Float64Array.from(operations, (o) => o.completedAt)
  const known = operations.reduce((n, o) => n + (o.known ? 1 : 0), 0)
  const events = new Int32Array(operations.length + known)
  // Pack the position, the event type and the operation index into one number, so that a numeric sort works.
  const ends = new Float64Array(events.length)
  const size = operations.length
  let n = 0
  for (let i = 0; i < size; i++) {
    const { invokedAt, completedAt: until, known: completed } = operations[i]!
    ends[n++] = invokedAt * 2 * size + i
    if (completed) ends[n++] = (until * 2 + 1) * size + i
  }
  ends.sort()
  const slotOf = new Int32Array(size).fill(-1)
  const free: number[] = []
  let slots = 0
  for (let e = 0; e < n; e++) {
    const i = ends[e]! % size
    if (Math.floor(ends[e]! / size) % 2 === 0) {
      events[e] = i
      if (operations[i]!.known) slotOf[i] = free.pop() ?? slots++
    } else {
      events[e] = ~i
      free.push(slotOf[i]!)
    }
  }
  return { events, completedAt, slotOf, slots }
}
