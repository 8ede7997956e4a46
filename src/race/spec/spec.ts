/** A parsed file in PostgreSQL's isolation test language, with all step names resolved. */
export interface Spec {
  /** SQL blocks that run before every permutation, each as one query. */
  readonly setups: readonly string[]
  readonly teardown: string | undefined
  readonly sessions: readonly SpecSession[]
  /** The orders in which to run the steps. If undefined, every possible order is run. */
  readonly permutations: readonly SpecPermutation[] | undefined
  /** Steps that do not occur in any listed permutation. They only cause a warning. */
  readonly unused: readonly string[]
}

export interface SpecSession {
  readonly name: string
  readonly setup: string | undefined
  readonly teardown: string | undefined
  readonly steps: readonly SpecStep[]
}

export interface SpecStep {
  readonly name: string
  /** The text between the braces, without leading and trailing spaces. Newlines are kept. */
  readonly sql: string
  /** The index of the step's session. */
  readonly session: number
}

export type SpecPermutation = readonly PermutationStep[]

export interface PermutationStep {
  readonly step: SpecStep
  readonly blockers: readonly Blocker[]
}

/** A marker such as `(*)` after a step name. It delays the output of the step's result. */
export type Blocker =
  /** `(*)`: the step is reported as waiting as soon as it was sent. */
  | { readonly kind: 'once' }
  /** `(other)`: the report waits until the step `other` has completed. */
  | { readonly kind: 'step'; readonly step: SpecStep }
  /** `(other notices n)`: the report waits until the session of `other` has sent `count` more notices. */
  | { readonly kind: 'notices'; readonly step: SpecStep; readonly count: number }
