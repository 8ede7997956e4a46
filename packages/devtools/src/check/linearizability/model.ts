import { valueThat } from 'holdfast/internal'
import type { Operation } from './operation.ts'

/** The fields of an operation that a model receives. */
export interface ModelOperation {
  readonly process: string | number
  readonly f: string
  readonly input: unknown
  /** The result. It has no meaning unless `known` is true. */
  readonly output: unknown
  readonly known: boolean
}

/**
 * The sequential specification of an object, as pure functions.
 *
 * States are plain immutable data and must not be `undefined`. `step` returns the state after an operation,
 * or `undefined` if the operation's result is impossible in the given state. `step` must be deterministic.
 * If `known` is false, it must apply the operation without checking the result.
 */
export interface Model<State = unknown> {
  readonly name: string
  init(): State
  step(state: State, operation: ModelOperation): State | undefined
  /** Compares two states. If you define it, also define `hash`. Default: comparison by content. */
  equal?(a: State, b: State): boolean
  /** Equal states must have equal hashes. Without `equal`, different states must have different hashes. */
  hash?(state: State): string | number
  /**
   * Splits the history into independent objects. Two operations belong to the same object if this function
   * returns equal values for them. Default: the operation's `key`.
   */
  partition?(operation: ModelOperation & { readonly key: unknown }): unknown
  /**
   * Splits an operation into several steps, for example a batch into single writes. In each step, set
   * `partOf` to the original operation and `after` to the previous step. Default: each operation is one step.
   * @param unit the name of a position in error messages, such as `line`
   */
  steps?(operations: readonly Operation[], unit: string): readonly Operation[]
  /**
   * Returns a message if an argument or result has the wrong shape, such as an amount that is not a number.
   * The history is then rejected as malformed. Default: all operations are accepted.
   */
  problem?(operation: ModelOperation): string | undefined
  /** The allowed operation names. Default: all names are allowed. */
  readonly operations?: readonly string[]
  /**
   * Speeds up the search. Return true for operations that never change the state, such as a read or a failed
   * compare-and-set. A wrong `true` can cause a wrong verdict. Default: always false.
   */
  readOnly?(operation: ModelOperation): boolean
  /** Set to true if the effect of an operation depends on its process, as with locks. Default false. */
  readonly perProcess?: boolean
}

export function modelOption<Name extends string>(names: readonly Name[]) {
  return valueThat<Name | Model>(
    `one of ${names.join(', ')}, or a model of your own`,
    (value) => names.includes(value as Name) || typeof (value as Model | null)?.step === 'function',
  )
}
