/** Generates invalid calls of a function from a row that describes its valid arguments. */
import { isHoldfastError } from '../../packages/holdfast/src/core/errors/errors.ts'

/** The values to try for each argument. `left out` omits the argument and all later arguments. */
export const WRONG = {
  'left out': undefined,
  undefined: undefined,
  null: null,
  'a number': 7.5,
  'a text': 'no\0such',
  'an empty object': {},
  'a bare object': Object.create(null) as object,
  'an array': [],
  'a function': () => {},
  'a symbol': Symbol('wrong'),
} as const
export type Wrong = keyof typeof WRONG

/** Describes one argument: a valid value, and the entries of `WRONG` that this argument accepts. */
export interface Argument {
  readonly valid: unknown
  readonly accepts: readonly Wrong[]
  /** Set for an options object. Each option is also tested, unless it is listed in `anything`. */
  readonly options?: { readonly anything: readonly string[] }
}

/** A required argument. */
export function must(valid: unknown, ...accepts: readonly Wrong[]): Argument {
  return { valid, accepts }
}

/** An optional argument. */
export function may(valid: unknown, ...accepts: readonly Wrong[]): Argument {
  return { valid, accepts: ['left out', 'undefined', ...accepts] }
}

/** An options object in which every option has a default. */
export function options(valid: object = {}, ...anything: readonly string[]): Argument {
  return {
    valid,
    accepts: ['left out', 'undefined', 'an empty object', 'a bare object'],
    options: { anything },
  }
}

/** An options object with at least one required option. */
export function required(valid: object, ...anything: readonly string[]): Argument {
  return { valid, accepts: [], options: { anything } }
}

/** An argument that accepts any value, such as a payload. */
export function anything(valid: unknown = 1): Argument {
  return { valid, accepts: Object.keys(WRONG) as Wrong[] }
}

/** The argument list for a function that has no arguments to validate. */
export const NOTHING: readonly Argument[] = []

/** Exempts a function from the test, and records the reason. */
export class Exempt {
  readonly why: string
  constructor(why: string) {
    this.why = why
  }
}

export type Row = readonly Argument[] | Exempt

export interface Call {
  readonly title: string
  readonly given: readonly unknown[]
}

/** Returns calls in which one argument at a time is invalid. */
export function invalidCalls(args: readonly Argument[]): Call[] {
  const calls: Call[] = []
  const validValues = args.map((arg) => arg.valid)
  for (const [i, { accepts, valid, options }] of args.entries()) {
    const at = `argument ${i + 1}`
    for (const [name, value] of Object.entries(WRONG) as [Wrong, unknown][]) {
      if (accepts.includes(name)) continue
      const given = name === 'left out' ? validValues.slice(0, i) : validValues.with(i, value)
      calls.push({ title: `${at} is ${name}`, given })
    }
    if (options !== undefined)
      calls.push({
        title: `${at} has an unknown option`,
        given: validValues.with(i, { ...(valid as object), noSuchOption: 1 }),
      })
  }
  return calls
}

/** Returns one call for each option in `known`, with an invalid value for that option. */
export function invalidOptionCalls(args: readonly Argument[], i: number, known: readonly string[]): Call[] {
  const { valid, options } = args[i] as Argument
  const validValues = args.map((arg) => arg.valid)
  return known
    .filter((name) => !options?.anything.includes(name))
    .map((name) => ({
      title: `option ${name} is a symbol`,
      given: validValues.with(i, { ...(valid as object), [name]: Symbol('wrong') }),
    }))
}

const TIME_MS = 3_000

/** Runs a call. `verdict` is `refused` if the call threw the expected error. */
export async function outcomeOf(
  call: () => unknown,
): Promise<{ readonly verdict: string; readonly error?: Error }> {
  let timer: NodeJS.Timeout | undefined
  try {
    const late = new Promise<string>((resolve) => {
      timer = setTimeout(resolve, TIME_MS, 'did not end')
    })
    const called = Promise.resolve(call()).then((value) => {
      // The call may have started background work or opened a connection, which must not outlive the test.
      void (value as Partial<AsyncDisposable> | null | undefined)?.[Symbol.asyncDispose]?.()
      return 'was accepted'
    })
    return { verdict: await Promise.race([called, late]) }
  } catch (error) {
    const known = isHoldfastError(error) && error.outcome === 'not-applied'
    return known
      ? { verdict: 'refused', error }
      : { verdict: `threw ${String(error)}`, error: error as Error }
  } finally {
    clearTimeout(timer)
  }
}

/** Extracts the valid option names from an "unknown option" error. */
export function knownOptions(error: Error | undefined): string[] {
  const [, list] = /unknown option "noSuchOption" \(known: ([^)]*)\)/.exec(error?.message ?? '') ?? []
  return list === undefined ? [] : list.split(', ').filter((name) => name !== '')
}

/** Runs all invalid calls, and describes each call that was not rejected correctly. */
export async function findValidationGaps(
  call: (...given: never[]) => unknown,
  args: readonly Argument[],
): Promise<string[]> {
  const problems: string[] = []
  const run = async ({ title, given }: Call): Promise<Error | undefined> => {
    const { verdict, error } = await outcomeOf(() => call(...(given as never[])))
    if (verdict !== 'refused') problems.push(`${title}: ${verdict}`)
    return error
  }
  for (const invalid of invalidCalls(args)) await run(invalid)
  for (const [i, { options, valid }] of args.entries()) {
    if (options === undefined) continue
    const given = args.map((arg) => arg.valid).with(i, { ...(valid as object), noSuchOption: 1 })
    const { error } = await outcomeOf(() => call(...(given as never[])))
    if (!/unknown (option|field) "noSuchOption"/.test(error?.message ?? ''))
      problems.push(
        `argument ${i + 1} has an unknown option, which the error does not name: ${error?.message}`,
      )
    for (const invalid of invalidOptionCalls(args, i, knownOptions(error))) await run(invalid)
  }
  return problems
}

/** Returns the names of an object's own and inherited methods. */
export function methodsOf(object: object): string[] {
  const names = new Set<string>()
  for (
    let at: object | null = object;
    at !== null && at !== Object.prototype;
    at = Object.getPrototypeOf(at)
  ) {
    if (at === Function.prototype || at === EventTarget.prototype) break
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(at)))
      if (typeof value === 'function' && name !== 'constructor') names.add(name)
  }
  return [...names].sort()
}
