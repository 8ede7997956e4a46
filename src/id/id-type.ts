import * as v from 'valibot'
import { errorText } from '../core/errors/error-text.ts'
import { checkArguments } from '../core/validation/arguments.ts'
import { flag, oneOf, resolveOptions } from '../core/validation/option-schemas.ts'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import { base62, crockford32, notAnId } from './text.ts'

declare const brand: unique symbol

/** An id such as `ORD_0hwTUAmRwNk`. Passing a customer id as an order id is a compile error. */
export type TypedId<Prefix extends string> = `${Prefix}_${string}` & { readonly [brand]: Prefix }

const IdTypeOptions = v.object({
  /** The encoding of the text after the prefix. Default `base62`. */
  text: v.optional(oneOf('base62', 'crockford32'), 'base62'),
  /** Whether to append a check digit that detects typing errors. Default false. */
  checkDigit: v.optional(flag, false),
})
export type IdTypeOptions = v.InferInput<typeof IdTypeOptions>

/**
 * Converts ids to and from text with a prefix. It is also a Standard Schema, so it can validate ids in topics
 * and request bodies.
 */
export interface IdType<Prefix extends string> extends StandardSchemaV1<unknown, TypedId<Prefix>> {
  readonly prefix: Prefix
  /**
   * Returns the prefix, an underscore and the digits of `id`.
   * @throws CONFIG_INVALID when `id` is not an unsigned 64-bit integer
   */
  encode(id: bigint): TypedId<Prefix>
  /**
   * The inverse of `encode`. Returns the unsigned 64-bit integer of an id, such as one from a URL.
   * @throws PAYLOAD_INVALID if the prefix, the format or the check digit is wrong
   * @example
   * ```ts
   * const OrderId = defineIdType('ORD')
   * OrderId.decode(OrderId.encode(42n)) // 42n
   * ```
   */
  decode(text: string): bigint
  /** Validates the text and returns its canonical form. @throws PAYLOAD_INVALID */
  parse(text: string): TypedId<Prefix>
  /** True for text in canonical form. */
  is(text: unknown): text is TypedId<Prefix>
}

/**
 * Creates an id type. For example, `defineIdType('ORD')` encodes and decodes ids of the form `ORD_…`.
 * @throws CONFIG_INVALID unless the prefix is a letter and up to 15 letters or digits
 * @example
 * ```ts
 * const OrderId = defineIdType('ORD', { checkDigit: true })
 * const text = OrderId.encode(42n)
 * ```
 */
export function defineIdType<const Prefix extends string>(
  prefix: Prefix,
  options: IdTypeOptions = {},
): IdType<Prefix> {
  checkArguments(
    'defineIdType',
    (typeof prefix === 'string' && /^[A-Za-z][A-Za-z0-9]{0,15}$/.test(prefix)) ||
      'prefix must be a letter and at most 15 more letters or digits',
  )
  const { text, checkDigit } = resolveOptions('defineIdType', IdTypeOptions, options)
  const codec = text === 'base62' ? base62 : crockford32
  const encode = (id: bigint): TypedId<Prefix> =>
    `${prefix}_${checkDigit ? codec.encodeChecked(id) : codec.encode(id)}` as TypedId<Prefix>
  const decode = (given: string): bigint => {
    if (typeof given !== 'string' || !given.startsWith(`${prefix}_`))
      throw notAnId(`text that begins with ${prefix}_`)
    const rest = given.slice(prefix.length + 1)
    return checkDigit ? codec.decodeChecked(rest) : codec.decode(rest)
  }
  const parse = (given: string): TypedId<Prefix> => encode(decode(given))
  return {
    prefix,
    encode,
    decode,
    parse,
    is(given): given is TypedId<Prefix> {
      try {
        return typeof given === 'string' && parse(given) === given
      } catch {
        return false
      }
    },
    '~standard': {
      version: 1,
      vendor: 'holdfast',
      validate(value) {
        try {
          return { value: parse(value as string) }
        } catch (error) {
          return { issues: [{ message: errorText(error) }] }
        }
      },
    },
  }
}
