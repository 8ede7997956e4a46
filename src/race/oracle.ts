import { type RunOutcome, sameOutcome } from './outcome.ts'
import { isRefusal, isRefusingResponse } from './refusal.ts'
import type { Run } from './scheduler.ts'

export interface OracleParts {
  readonly names: readonly string[]
  /** Runs these tasks one after the other, and only these. */
  readonly runSerially: (order: readonly number[]) => Promise<RunOutcome>
  /** The user's own refusals, beside those of the database: of an error, or of a returned value. */
  readonly refused: ((given: unknown) => boolean) | undefined
}

/** How a run compares with the serial orders. */
export type SerialVerdict =
  | {
      readonly serial: true
      /** Tasks that were refused here, although no serial order refuses them. Nothing is corrupt, but their callers got an error. */
      readonly refused: readonly number[]
    }
  /** One sentence: how it differs from every serial order. */
  | { readonly serial: false; readonly explanation: string }

const SERIAL: SerialVerdict = { serial: true, refused: [] }

/**
 * Knows what the serial orders of the tasks do, and whether one of them explains an outcome.
 *
 * A refused task must have left nothing: the rest is compared with the serial orders of the other tasks.
 */
export class SerialOracle {
  readonly #parts: OracleParts
  readonly #known = new Map<string, RunOutcome>()

  constructor(parts: OracleParts) {
    this.#parts = parts
  }

  /** Every order of all tasks. */
  orders(): number[][] {
    return permutations(this.#parts.names.map((_, index) => index))
  }

  /** The outcome of this order in another process. */
  know(order: readonly number[], outcome: RunOutcome): void {
    this.#known.set(order.join(), outcome)
  }

  /** Outcomes are compared in another way from now on. */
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

  /** The outcomes of the orders of all tasks, as far as they were run. */
  seen(): { readonly order: readonly string[]; readonly outcome: RunOutcome }[] {
    return this.orders().flatMap((order) => {
      const outcome = this.#known.get(order.join())
      return outcome === undefined ? [] : [{ order: this.#names(order), outcome }]
    })
  }

  async judge(run: Pick<Run, 'results' | 'refusals'>, outcome: RunOutcome): Promise<SerialVerdict> {
    for (const order of this.orders()) if (sameOutcome(await this.serial(order), outcome)) return SERIAL
    const all = this.#parts.names.map((_, index) => index)
    const refused: number[] = []
    for (const index of all) if (await this.#isRefused(run, outcome, index)) refused.push(index)
    const failed = all.filter((index) => outcome.errors[index] !== undefined && !refused.includes(index))
    for (const index of failed) {
      if (await this.#failsSerially(index, outcome.errors[index] as string)) continue
      const explanation = `task ${this.#parts.names[index]} failed with "${outcome.errors[index]}", which no serial order does`
      return { serial: false, explanation }
    }
    const done = all.filter((index) => !failed.includes(index) && !refused.includes(index))
    if (done.length === all.length)
      return { serial: false, explanation: 'the rows or returned values are those of no serial order' }
    for (const order of permutations(done)) {
      const serial = await this.serial(order)
      if (serial.rows !== outcome.rows || done.some((i) => serial.values[i] !== outcome.values[i])) continue
      if (refused.length === 0) return this.#failTogether(failed) ? SERIAL : { serial: true, refused: failed }
      const needless = await Promise.all(refused.map((index) => this.#isRefusedSerially(index, outcome)))
      return { serial: true, refused: refused.filter((_, at) => !needless[at]) }
    }
    const explanation = 'the rows or returned values are those of no serial order of the tasks that succeeded'
    return { serial: false, explanation }
  }

  /** The database refused it, whatever became of the error on its way; or it returned a refusal. */
  async #isRefused(
    { results, refusals }: Pick<Run, 'results' | 'refusals'>,
    outcome: RunOutcome,
    index: number,
  ): Promise<boolean> {
    const result = results[index] as Run['results'][number]
    const given = 'error' in result ? result.error : result.value
    const alone = async (): Promise<string> => (await this.serial([index])).values[index] ?? ''
    if ('error' in result ? isRefusal(given) : isRefusingResponse(given)) {
      // A bare 409 may be an amount, unless the task otherwise returns a status too.
      if (typeof given !== 'number' || !isAmount(await alone())) return true
    }
    if (this.#parts.refused?.(given) === true) return true
    if (refusals[index] === undefined) return false
    if ('error' in result || given === undefined) return true
    // If the task returns the same as after a success, its caller relies on a write that is lost.
    return outcome.values[index] !== (await alone())
  }

  /** An error of the code itself, such as "not enough money", also occurs in some serial order. */
  async #failsSerially(index: number, error: string): Promise<boolean> {
    for (const order of this.orders()) if ((await this.serial(order)).errors[index] === error) return true
    return false
  }

  /** True if all of these tasks fail in one serial order. Otherwise they gave up because of each other. */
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

/** True for a number that is not the status of a successful HTTP request. */
function isAmount(json: string): boolean {
  return /^-?\d/.test(json) && !/^(20[0-6]|30[1-8])$/.test(json)
}

export function permutations(items: readonly number[]): number[][] {
  if (items.length <= 1) return [[...items]]
  return items.flatMap((item) =>
    permutations(items.filter((other) => other !== item)).map((rest) => [item, ...rest]),
  )
}
