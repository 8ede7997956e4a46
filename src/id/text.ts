import { HoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isOneOf } from '../core/validation/arguments.ts'
import { checkId, ID_MAX } from './layout.ts'

/** A text encoding for ids. All encodings except decimal have a fixed length. */
export interface IdText {
  readonly name: 'decimal' | 'base62' | 'crockford32'
  /** @throws CONFIG_INVALID when `id` is not an unsigned 64-bit integer */
  encode(id: bigint): string
  /**
   * Like `encode`, but appends a check digit.
   * @throws CONFIG_INVALID for `decimal`, which has no check digit
   */
  encodeChecked(id: bigint): string
  /**
   * @throws PAYLOAD_INVALID for a wrong length, an invalid character or a value above 2^64 - 1. The message
   *   does not contain the text.
   */
  decode(text: string): bigint
  /** @throws PAYLOAD_INVALID if the text is invalid or its check digit does not match */
  decodeChecked(text: string): bigint
}

/** Encodes an id as a string of decimal digits. Use it in JSON, because parsers round numbers above 2^53. */
export const decimal: IdText = {
  name: 'decimal',
  encode(id) {
    checkId('id', id)
    return id.toString()
  },
  encodeChecked: refuseCheckDigit,
  decode(text) {
    if (!/^(0|[1-9][0-9]{0,19})$/.test(asText(text))) throw notAnId('decimal digits without leading zeros')
    return inRange(BigInt(text))
  },
  decodeChecked: refuseCheckDigit,
}

function refuseCheckDigit(): never {
  throw new HoldfastError('CONFIG_INVALID', {
    subject: 'id',
    problems: ['decimal text has no check digit; use base62 or crockford32'],
  })
}

const BASE62 = '0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz'

/**
 * 11 case-sensitive characters (0-9, A-Z, a-z). Sorting the text by bytes sorts the ids numerically. The
 * optional check digit follows the hybrid system of ISO/IEC 7064 with modulus 62, and detects any single
 * wrong character.
 */
export const base62: IdText = fixedLengthEncoding({
  name: 'base62',
  alphabet: BASE62,
  length: 11,
  normalize: (text) => text,
  checkDigit(digits) {
    let p = 62
    for (const digit of digits) p = (((p + digit) % 62 || 62) * 2) % 63
    return BASE62[(63 - p) % 62] as string
  },
})

const CROCKFORD = '0123456789ABCDEFGHJKMNPQRSTVWXYZ'

/**
 * 13 characters of Crockford's base 32, in upper case. Decoding also accepts lower case, I and L for 1, O for
 * 0, and hyphens. It rejects non-ASCII characters. The optional check digit (the id modulo 37) is a 14th
 * character, and detects one wrong character or two swapped neighbours.
 * @see https://www.crockford.com/base32.html
 */
export const crockford32: IdText = fixedLengthEncoding({
  name: 'crockford32',
  alphabet: CROCKFORD,
  length: 13,
  normalize: (text) =>
    text
      // Convert only ASCII letters. `toUpperCase` would turn the invalid U+017F into a valid S.
      .replace(/[a-z]+/g, (letters) => letters.toUpperCase())
      .replace(/(?<=.)-(?=[^-])/g, '')
      .replace(/[IL]/g, '1')
      .replace(/O/g, '0'),
  checkDigit: (_digits, id) => `${CROCKFORD}*~$=U`[Number(id % 37n)] as string,
})

function fixedLengthEncoding(form: {
  name: 'base62' | 'crockford32'
  alphabet: string
  length: number
  normalize(text: string): string
  checkDigit(digits: readonly number[], id: bigint): string
}): IdText {
  const { name, alphabet, length, normalize, checkDigit } = form
  const base = alphabet.length
  const values = new Map([...alphabet].map((character, value) => [character, value]))
  const radix = BigInt(base)

  const digitsOf = (id: bigint): number[] => {
    const digits: number[] = new Array(length)
    let rest = id
    for (let i = length - 1; i >= 0; i--) {
      digits[i] = Number(rest % radix)
      rest /= radix
    }
    return digits
  }
  const read = (text: string): { id: bigint; digits: number[] } => {
    if (text.length !== length) throw notAnId(`${length} characters of ${name}, got ${text.length}`)
    const digits = [...text].map((character, at) => {
      const value = values.get(character)
      if (value === undefined) throw notAnId(`${name}, but character ${at + 1} is not in its alphabet`)
      return value
    })
    return { id: inRange(digits.reduce((id, digit) => id * radix + BigInt(digit), 0n)), digits }
  }
  return {
    name,
    encode(id) {
      checkId('id', id)
      return digitsOf(id)
        .map((digit) => alphabet[digit])
        .join('')
    },
    encodeChecked(id) {
      checkId('id', id)
      const digits = digitsOf(id)
      return digits.map((digit) => alphabet[digit]).join('') + checkDigit(digits, id)
    },
    decode: (text) => read(normalize(asText(text))).id,
    decodeChecked(given) {
      const text = normalize(asText(given))
      if (text.length !== length + 1)
        throw notAnId(`${length} characters of ${name} and a check digit, got ${text.length}`)
      const { id, digits } = read(text.slice(0, -1))
      if (checkDigit(digits, id) !== text.at(-1))
        throw notAnId('text with a matching check digit; check it for typing errors')
      return id
    },
  }
}

function asText(text: unknown): string {
  if (typeof text !== 'string') throw notAnId(`text, got ${typeof text}`)
  return text
}

function inRange(id: bigint): bigint {
  if (id > ID_MAX) throw notAnId('at most 2^64 - 1')
  return id
}

export function notAnId(wanted: string): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', {
    subject: 'id',
    issues: [{ path: '$', message: `must be ${wanted}` }],
  })
}

export interface ParsedId {
  readonly id: bigint
  readonly text: 'decimal' | 'base62' | 'crockford32'
  /** The prefix without its underscore. */
  readonly prefix: string | undefined
  /** True if the text had a check digit. */
  readonly checked: boolean
}

/**
 * Parses an id in any encoding, with an optional prefix such as `ORD_`. Base62 has 11 characters and
 * Crockford has 13, plus an optional check digit. Text that consists only of digits can also be decimal.
 * Ambiguous text is rejected unless you pass the encoding as `form`.
 * @throws PAYLOAD_INVALID
 * @example
 * ```ts
 * const { id } = readId('ORD_0000000000g', 'base62')
 * ```
 */
export function readId(given: string, form?: ParsedId['text']): ParsedId {
  const [, prefix, text = ''] = /^(?:([A-Za-z][A-Za-z0-9]{0,15})_)?(.*)$/s.exec(asText(given)) ?? []
  const digitsOnly = /^(0|[1-9][0-9]*)$/.test(text)
  const plain = crockfordLength(text)
  const forms: ParsedId['text'][] = []
  if (digitsOnly && text.length <= 20) forms.push('decimal')
  if (text.length === 11 || text.length === 12) forms.push('base62')
  if ((plain === 13 || plain === 14) && !forms.includes('base62')) forms.push('crockford32')
  const candidates = form === undefined ? forms : [form]
  if (candidates.length > 1)
    throw notAnId(`unambiguous, but these digits could be ${candidates.join(' or ')}; specify the encoding`)
  const [name] = candidates
  if (name === undefined)
    throw notAnId('decimal, 11 or 12 characters of base62, or 13 or 14 of Crockford base 32')
  if (form !== undefined)
    checkArguments('readId', isOneOf('form', form, ['decimal', 'base62', 'crockford32']))
  const codec = { decimal, base62, crockford32 }[name]
  const checked = { decimal: false, base62: text.length === 12, crockford32: plain === 14 }[name]
  return { id: checked ? codec.decodeChecked(text) : codec.decode(text), text: name, prefix, checked }
}

function crockfordLength(text: string): number {
  return text.replaceAll('-', '').length
}
