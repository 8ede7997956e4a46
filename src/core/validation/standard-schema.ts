import { HoldfastError, type PayloadIssue } from '../errors/errors.ts'
import { isTooDeep, nestingError } from './nesting.ts'

/**
 * Version 1 of the Standard Schema interface, which zod, valibot and arktype implement. It is copied here, as
 * its authors advise. Applications can use any library that implements it.
 *
 * @see https://standardschema.dev
 */
export interface StandardSchemaV1<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1
    readonly vendor: string
    readonly validate: (value: unknown) => StandardResult<Output> | Promise<StandardResult<Output>>
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

type StandardResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly StandardIssue[] }

interface StandardIssue {
  readonly message: string
  /** Not in the standard, but zod, valibot and arktype have it. It describes the schema, not the value. */
  readonly expected?: unknown
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

export type SchemaInput<S> = S extends StandardSchemaV1<infer Input, unknown> ? Input : never
export type SchemaOutput<S> = S extends StandardSchemaV1<unknown, infer Output> ? Output : never

/** A long list can have a million issues, and describing them all would need more memory than the value. */
const ISSUES_MAX = 100

/**
 * Validates `value` and returns the schema's output, with defaults and transformations applied. Returns a
 * promise only if the schema is asynchronous. If `value` was decoded from JSON, `beforeJson` is the original.
 *
 * @throws PAYLOAD_INVALID with the paths of the first 100 invalid fields. The schema library's own messages may quote
 * the value, so they appear only in the `detail` of each issue.
 */
export function checkSchema<Output>(
  subject: string,
  schema: StandardSchemaV1<unknown, Output>,
  value: unknown,
  beforeJson?: unknown,
): Output | Promise<Output> {
  const unwrap = (result: StandardResult<Output>): Output => {
    if (result.issues === undefined) return result.value
    const issues: PayloadIssue[] = result.issues
      .slice(0, ISSUES_MAX)
      .map((issue) => new SchemaIssue(issue, value, beforeJson))
    const omitted = result.issues.length - issues.length
    if (omitted > 0) issues.push({ path: '$', message: `and ${omitted} more` })
    throw new HoldfastError('PAYLOAD_INVALID', { subject, issues })
  }
  // A recursive schema overflows the stack. Checking the depth of every value first would cost another pass.
  const explain = (error: unknown): never => {
    throw error instanceof RangeError && isTooDeep(value) ? nestingError(subject) : error
  }
  try {
    const result = schema['~standard'].validate(value)
    return result instanceof Promise ? result.then(unwrap, explain) : unwrap(result)
  } catch (error) {
    return explain(error)
  }
}

class SchemaIssue implements PayloadIssue {
  readonly path: string
  readonly message: string
  /** Private to keep it out of logs and JSON, because the schema library's message can quote the value. */
  readonly #detail: string

  constructor({ path = [], message, expected }: StandardIssue, value: unknown, beforeJson: unknown) {
    const keys = path.map((part) => (typeof part === 'object' ? part.key : part))
    this.path = keys.reduce<string>(
      (text, key) => (typeof key === 'number' ? `${text}[${key}]` : `${text}.${String(key)}`),
      '$',
    )
    const kind = kindOf(keys.reduce(fieldOf, value))
    // "Missing" would be misleading here, because the schema itself might create the field.
    this.message = kind === undefined ? 'not given' : `${kind} that does not fit the schema`
    if (kind !== undefined && typeof expected === 'string') this.message += ` (expected ${expected})`
    if (keys.reduce(fieldOf, beforeJson) instanceof Date)
      this.message = 'a Date, which consumers receive as a string; use a schema such as z.coerce.date()'
    this.#detail = message
  }

  get detail(): string {
    return this.#detail
  }
}

function fieldOf(value: unknown, key: PropertyKey): unknown {
  return (value as Record<PropertyKey, unknown> | null | undefined)?.[key]
}

/** Describes the value's type without its content. Returns undefined if the value is undefined. */
function kindOf(value: unknown): string | undefined {
  if (value === undefined || value === null) return value === null ? 'a null' : undefined
  if (Array.isArray(value)) return 'an array'
  return typeof value === 'object' ? 'an object' : `a ${typeof value}`
}
