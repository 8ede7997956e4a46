/** Generates invalid calls of a function from a row that describes its valid arguments. */
import { type HoldfastError, isHoldfastError } from 'holdfast'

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
  /**
   * Set for an options object. Each option is also tested, unless it is listed in `anything`. List there the
   * options that take any value, or an object with any keys. Write a nested option as `outer.inner`.
   */
  readonly options?: { readonly anything: readonly string[] }
  /** A second name under which the options may be refused, such as the kind of a step. */
  readonly alias?: string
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
  for (const [i, { accepts }] of args.entries()) {
    const at = `argument ${i + 1}`
    for (const [name, value] of Object.entries(WRONG) as [Wrong, unknown][]) {
      if (accepts.includes(name)) continue
      const given = name === 'left out' ? validValues.slice(0, i) : validValues.with(i, value)
      calls.push({ title: `${at} is ${name}`, given })
    }
  }
  return calls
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

/** Runs all invalid calls of the function `name`, and describes each call that was not rejected correctly. */
export async function findValidationGaps(
  name: string,
  call: (...given: never[]) => unknown,
  args: readonly Argument[],
): Promise<string[]> {
  const problems: string[] = []
  for (const { title, given } of invalidCalls(args)) {
    const { verdict } = await outcomeOf(() => call(...(given as never[])))
    if (verdict !== 'refused') problems.push(`${title}: ${verdict}`)
  }
  for (const [i, { options, valid, alias }] of args.entries()) {
    if (options === undefined) continue
    const callWith = (path: readonly string[], value: unknown) => {
      const given = args.map((arg) => arg.valid).with(i, withOption(valid, path, value))
      return outcomeOf(() => call(...(given as never[])))
    }
    problems.push(
      ...(await findOptionGaps(
        { names: [name.split('.').at(-1), alias], callWith, anything: options.anything },
        [],
      )),
    )
  }
  return problems
}

function withOption(options: unknown, [name, ...rest]: readonly string[], value: unknown): unknown {
  if (name === undefined) return value
  const own = (Object.getPrototypeOf(options ?? 0) === Object.prototype ? options : {}) as Record<
    string,
    unknown
  >
  return { ...own, [name]: withOption(own[name], rest, value) }
}

interface OptionsUnderTest {
  readonly names: readonly (string | undefined)[]
  readonly anything: readonly string[]
  callWith(path: readonly string[], value: unknown): ReturnType<typeof outcomeOf>
}

/**
 * Passes a misspelled option in the object at `path`. The call must refuse it under its own name. Then tries
 * each option that the error lists as known, and looks for nested options in it.
 */
async function findOptionGaps(tested: OptionsUnderTest, path: readonly string[]): Promise<string[]> {
  const { names, callWith, anything } = tested
  const misspelled = [...path, 'noSuchOption']
  const at = `option ${misspelled.join('.')}`
  const { verdict, error } = await callWith(misspelled, 1)
  if (verdict !== 'refused') return [`${at}: ${verdict}`]
  const { message, details } = error as HoldfastError<'CONFIG_INVALID'>
  const known = /unknown (?:option|field) "[\w.]*noSuchOption" \(known: ([^)]*)\)/.exec(message)?.[1]
  // If a nested option does not take an object of options, the call refuses the whole value.
  if (known === undefined && path.length > 0) return []
  // A subject starts with the name, and can have a receiver: `locks.acquire`, `start of saga "checkout"`.
  const called = /^(?:\w+\.)?(\w+)/.exec(details?.subject)?.[1] ?? ''
  if (!names.includes(called)) return [`${at}: the error has another name: ${message}`]
  if (known === undefined) return [`${at}: the error does not list the options: ${message}`]

  const problems: string[] = []
  for (const option of known.split(', ').filter((one) => one !== '')) {
    const inner = [...path, option]
    const dotted = inner.join('.')
    const { verdict, error } = await callWith(inner, Symbol('wrong'))
    if (/unknown (option|field)/.test(error?.message ?? ''))
      problems.push(`option ${dotted} is listed and refused`)
    else if (anything.includes(dotted)) continue
    else if (verdict !== 'refused') problems.push(`option ${dotted} is a symbol: ${verdict}`)
    else problems.push(...(await findOptionGaps(tested, inner)))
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
