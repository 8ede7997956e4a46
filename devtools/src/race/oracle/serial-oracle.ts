import { analyze } from '../../sql/analyze.ts'
import { httpStatusOf, isRefusal, isRefusingResponse } from '../refusal.ts'
import type { Run } from '../scheduler/run-record.ts'
import type { OrderOutcome } from './difference.ts'
import { type RunOutcome, sameOutcome } from './outcome.ts'

interface OracleParts {
  readonly names: readonly string[]
  /** Runs only the given tasks, one after another. */
  readonly runSerially: (order: readonly number[]) => Promise<RunOutcome>
  /** The user's callback. See `RaceDefinition.refused`. */
  readonly refused: ((given: unknown) => boolean) | undefined
  /** See `Race.rejectsServerErrors`. */
  readonly rejectsServerErrors?: boolean
  /** True if the tasks are requests that `hunt` has recorded. The user cannot supply a `refused` callback for them. */
  readonly isRemote?: boolean
}

/** How a run compares with the serial orders. */
type SerialVerdict =
  | {
      readonly serial: true
      /** The tasks that were rejected only because they ran concurrently, for example with a serialization failure. */
      readonly refused: readonly number[]
    }
  /** `explanation` is one sentence on how the run differs from every serial order. */
  | {
      readonly serial: false
      readonly explanation: string
      /** The outcomes that would be correct, given that some tasks were refused. */
      readonly partial?: readonly OrderOutcome[]
    }

type JudgedRun = Pick<Run, 'results' | 'refusals'> & Partial<Pick<Run, 'steps'>>

const SERIAL: SerialVerdict = { serial: true, refused: [] }

/**
 * Decides whether an outcome is correct, which means that some serial order of the tasks produces it too.
 *
 * A task may be *refused*, for example by a serialization failure or a unique constraint. That is correct as
 * long as the task leaves no changes behind. The outcome is then compared with the serial orders of the
 * remaining tasks, which are run on demand and cached.
 */
export class SerialOracle {
  readonly #parts: OracleParts
  readonly #known = new Map<string, RunOutcome>()

  constructor(parts: OracleParts) {
    this.#parts = parts
  }

  orders(): number[][] {
    return permutations(this.#parts.names.map((_, index) => index))
  }

  /** Caches the outcome of an order that has already run. */
  know(order: readonly number[], outcome: RunOutcome): void {
    this.#known.set(order.join(), outcome)
  }

  /** Clears the cached outcomes. Call this when more values are found to vary with time or randomness. */
  forget(): void {
    this.#known.clear()
  }

  async serial(order: readonly number[]): Promise<RunOutcome> {
    const key = order.join()
    const known = this.#known.get(key)
    if (known !== undefined) return known
    const outcome = await this.#parts.runSerially(order)
    this.#known.set(key, outcome)
    return outcome
  }

  /** Returns the cached outcomes of the orders that include all tasks. */
  seen(): { readonly order: readonly string[]; readonly outcome: RunOutcome }[] {
    return this.orders().flatMap((order) => {
      const outcome = this.#known.get(order.join())
      return outcome === undefined ? [] : [{ order: this.#names(order), outcome }]
    })
  }

  async judge(run: JudgedRun, outcome: RunOutcome): Promise<SerialVerdict> {
    for (const order of this.orders()) if (sameOutcome(await this.serial(order), outcome)) return SERIAL
    const all = this.#parts.names.map((_, index) => index)
    const refused: number[] = []
    for (const index of all) if (await this.#isRefused(run, outcome, index)) refused.push(index)
    const failed = all.filter((index) => outcome.errors[index] !== undefined && !refused.includes(index))
    for (const index of failed) {
      if (await this.#failsSerially(index, outcome.errors[index] as string)) continue
      const explanation =
        `task ${this.#parts.names[index]} failed with "${outcome.errors[index]}", ` +
        'which does not happen in any serial order'
      return { serial: false, explanation }
    }
    const done = all.filter((index) => !failed.includes(index) && !refused.includes(index))
    if (done.length === all.length)
      return { serial: false, explanation: 'the rows or returned values do not match any serial order' }
    for (const order of permutations(done)) {
      const serial = await this.serial(order)
      if (serial.rows !== outcome.rows || done.some((i) => serial.values[i] !== outcome.values[i])) continue
      if (refused.length === 0) return this.#failTogether(failed) ? SERIAL : { serial: true, refused: failed }
      const crash = await this.#judgeCrash(run, outcome, refused, [outcome.rows])
      return crash ?? { serial: true, refused: await this.#refusedByConcurrency(refused, outcome) }
    }
    const explanation =
      'the rows or returned values do not match any serial order of the tasks that succeeded'
    const partial: OrderOutcome[] = []
    for (const order of refused.length > 0 ? permutations(done) : []) {
      const { rows, values, errors } = await this.serial(order)
      const merged = <T>(own: readonly T[], seen: readonly T[]): T[] =>
        all.map((index) => (done.includes(index) ? own : seen)[index] as T)
      const expected = {
        rows,
        values: merged(values, outcome.values),
        errors: merged(errors, outcome.errors),
      }
      partial.push({ order: this.#names(order), outcome: expected })
    }
    // The rows match no serial order, but the real problem may still be just a status 500. Generated ids are compared
    // by where they occur, so an error page that prints an id can make correct rows look different.
    const rows = partial.map((one) => one.outcome.rows)
    return (await this.#judgeCrash(run, outcome, refused, rows)) ?? { serial: false, explanation, partial }
  }

  /**
   * Detects a conflict that the application did not handle, such as a unique violation that ends in status 500.
   * Returns a failing verdict if that happened only because the tasks ran concurrently.
   * @param rightRows the rows that would be correct if the refused tasks had not run
   */
  async #judgeCrash(
    { results }: Pick<Run, 'results'>,
    outcome: RunOutcome,
    refused: readonly number[],
    rightRows: readonly string[],
  ): Promise<SerialVerdict | undefined> {
    if (!this.#parts.rejectsServerErrors) return undefined
    const crashed = (await this.#refusedByConcurrency(refused, outcome)).find(
      (index) => httpStatusOf((results[index] as { value?: unknown }).value) === 500,
    )
    if (crashed === undefined) return undefined
    return {
      serial: false,
      explanation: `task ${this.#parts.names[crashed]} failed with status 500, which does not happen in any serial order`,
      partial: this.seen().flatMap(({ order, outcome }) =>
        rightRows.map((rows) => ({ order, outcome: { ...outcome, rows } })),
      ),
    }
  }

  async #refusedByConcurrency(refused: readonly number[], outcome: RunOutcome): Promise<number[]> {
    const needless = await Promise.all(refused.map((index) => this.#isRefusedSerially(index, outcome)))
    return refused.filter((_, at) => !needless[at])
  }

  /**
   * True if the task's request was refused, for example with status 409 or a unique violation. A database
   * error can count even if the task caught it.
   */
  async #isRefused(
    { results, refusals, steps = [] }: JudgedRun,
    outcome: RunOutcome,
    index: number,
  ): Promise<boolean> {
    const result = results[index] as Run['results'][number]
    const given = 'error' in result ? result.error : result.value
    const alone = async (): Promise<string> => (await this.serial([index])).values[index] ?? ''
    if ('error' in result ? isRefusal(given) : isRefusingResponse(given)) {
      // A task that returns the plain number 409 may mean an HTTP status or an amount, such as a balance. If the task
      // returns an amount when it runs alone, we assume that 409 is an amount too.
      if (typeof given !== 'number' || !isAmount(await alone())) return true
    }
    if (this.#parts.refused?.(given) === true) return true
    const own = steps.filter(({ task }) => task === this.#parts.names[index])
    if (this.#parts.isRemote && hasGivenUp(given, own)) return true
    if (refusals[index] === undefined) return false
    if ('error' in result || given === undefined) return true
    // The task caught a database error. If it still returns what it returns when it runs alone, its caller will
    // believe that the write succeeded. So it counts as refused only if it returns something else.
    return outcome.values[index] !== (await alone())
  }

  /** True if the task fails with the same error in some serial order, as with "not enough money". */
  async #failsSerially(index: number, error: string): Promise<boolean> {
    for (const order of this.orders()) if ((await this.serial(order)).errors[index] === error) return true
    return false
  }

  /** True if there is a serial order in which all of these tasks fail. */
  #failTogether(tasks: readonly number[]): boolean {
    return this.seen().some(({ outcome }) => tasks.every((index) => outcome.errors[index] !== undefined))
  }

  async #isRefusedSerially(index: number, outcome: RunOutcome): Promise<boolean> {
    for (const order of this.orders()) {
      const { errors, values } = await this.serial(order)
      if (errors[index] === outcome.errors[index] && values[index] === outcome.values[index]) return true
    }
    return false
  }

  #names(order: readonly number[]): string[] {
    return order.map((index) => this.#parts.names[index] as string)
  }
}

/** True if a request was answered with a 4xx status, and has committed no change. */
function hasGivenUp(response: unknown, steps: Run['steps']): boolean {
  let hasChanged = false
  const changedBefore = new Map<string | undefined, boolean>()
  for (const { result, text } of steps) {
    const command = result?.command ?? ''
    if (command === 'COMMIT' && hasChanged) return false
    if (command === 'SAVEPOINT') changedBefore.set(analyze(text).at(-1)?.savepoint ?? '', hasChanged)
    if (command === 'ROLLBACK') hasChanged = changedBefore.get(analyze(text).at(-1)?.savepoint) ?? false
    if (['INSERT', 'UPDATE', 'DELETE', 'MERGE'].includes(command) && result?.rowCount) hasChanged = true
  }
  return Math.floor((httpStatusOf(response) ?? 0) / 100) === 4
}

/** True if the value is a number, but not an HTTP success or redirect status such as 200 or 302. */
function isAmount(json: string): boolean {
  return /^-?\d/.test(json) && !/^(20[0-6]|30[1-8])$/.test(json)
}

export function permutations(items: readonly number[]): number[][] {
  if (items.length <= 1) return [[...items]]
  return items.flatMap((item) =>
    permutations(items.filter((other) => other !== item)).map((rest) => [item, ...rest]),
  )
}
