import { HoldfastError } from '../errors/errors.ts'
import { describeLive, harmlessFields, isHttpResponse } from '../errors/not-data.ts'
import { isError } from '../errors/thrown.ts'
import { namedKeysOf } from './array-properties.ts'
import { NESTING_MAX, TOO_DEEP } from './nesting.ts'
import { stringifyIfPlain } from './plain-json.ts'
import { writeSortedJson } from './sorted-json.ts'

/**
 * Encodes a payload as JSON text, and rejects values that JSON would lose or change.
 *
 * Accepts null, booleans, finite numbers, strings, arrays, plain objects, and objects with `toJSON`, such as
 * dates. As in `JSON.stringify`, undefined properties are omitted and -0 becomes 0.
 *
 * Rejects:
 * - bigints, NaN, Infinity, invalid dates, functions and symbols
 * - `undefined` as the payload or as an array element
 * - arrays with named properties, class instances such as Map and Set, and circular references
 * - strings with NUL or unpaired surrogates
 * - more than `maxLevels` levels
 * - output longer than `limitBytes` in UTF-8
 *
 * @throws PAYLOAD_INVALID with the path of the rejected value
 */
export function encodeJson(
  subject: string,
  value: unknown,
  limitBytes: number,
  maxLevels = NESTING_MAX,
): string {
  const ancestors = new Set<object>()
  /** A lower bound of the size so far. It rejects a huge value before its JSON fills the heap. */
  let leastBytes = 0
  const text = stringifyIfPlain(value, limitBytes) ?? JSON.stringify(check(value, '$'))
  const bytes = Buffer.byteLength(text)
  if (bytes > limitBytes) reject('$', `the value has ${bytes} bytes as JSON; the limit is ${limitBytes}`)
  return text

  function reject(path: string, message: string): never {
    throw new HoldfastError('PAYLOAD_INVALID', { subject, issues: [{ path, message }] })
  }

  function checkRoomFor(bytes: number): void {
    if (leastBytes + bytes > limitBytes)
      reject('$', `the value has at least ${leastBytes + bytes} bytes as JSON; the limit is ${limitBytes}`)
  }

  function check(v: unknown, path: string): unknown {
    leastBytes += typeof v === 'string' ? v.length + 2 : 1
    checkRoomFor(0)
    switch (typeof v) {
      case 'string':
        if (v.includes('\0')) reject(path, 'text contains a NUL character')
        if (!v.isWellFormed()) reject(path, 'text contains an unpaired surrogate')
        return v
      case 'number':
        if (!Number.isFinite(v)) reject(path, `${v} cannot be encoded as JSON`)
        return v
      case 'boolean':
        return v
      case 'object':
        return v === null ? null : checkObject(v, path)
      case 'bigint':
        return reject(path, 'a bigint cannot be encoded as JSON; send it as a string')
      default:
        return reject(path, `${typeof v} cannot be encoded as JSON`)
    }
  }

  function checkObject(v: object, path: string): unknown {
    if (ancestors.has(v)) reject(path, 'the value contains itself')
    // An object with `toJSON`, such as a date, is a level only if the result of that method is.
    const levels = typeof (v as { toJSON?: unknown }).toJSON === 'function' ? maxLevels + 1 : maxLevels
    if (ancestors.size >= levels) reject('$', TOO_DEEP)
    ancestors.add(v)
    try {
      checkDate(v, path)
      if (typeof (v as { toJSON?: unknown }).toJSON === 'function') return checkConverted(v, path)
      checkShape(v, path)
      if (Array.isArray(v)) {
        for (let i = 0; i < v.length; i++) {
          if (v[i] === undefined) reject(`${path}[${i}]`, 'undefined cannot be encoded as JSON')
          check(v[i], `${path}[${i}]`)
        }
        return v
      }
      for (const [name, member] of Object.entries(v)) {
        const memberPath = pathOfMember(path, name)
        if (member === undefined) continue
        check(name, memberPath)
        check(member, memberPath)
      }
      return v
    } finally {
      ancestors.delete(v)
    }
  }

  function checkConverted(v: object, path: string): unknown {
    // The JSON of a Buffer has a number and a comma for each byte.
    if (Buffer.isBuffer(v)) checkRoomFor(2 * v.byteLength)
    leastBytes -= 1 // the result takes the place of this object
    const json = (v as { toJSON: () => unknown }).toJSON()
    checkRequest(v, json, path)
    return check(json, path)
  }

  /** The `toJSON` of an HTTP client's error or response can return the headers of its request. */
  function checkRequest(v: object, json: unknown, path: string): void {
    if (isHttpResponse(v)) reject(path, describeLive(v))
    if (
      isError(v) &&
      Object.keys(harmlessFields(v)).length < Object.keys(Object(json)).length &&
      Object(json) === json
    )
      reject(
        path,
        `an instance of ${v.name} contains the request that failed; pass only its message and its code`,
      )
  }

  function checkDate(v: object, path: string): void {
    if (v instanceof Date && Number.isNaN(v.getTime()))
      reject(path, 'an invalid date cannot be encoded as JSON')
  }

  /**
   * Rejects objects that JSON would not fully preserve: objects with symbol keys, arrays with named
   * properties, and class instances.
   */
  function checkShape(v: object, path: string): void {
    if (Object.getOwnPropertySymbols(v).length > 0)
      reject(path, 'a property with a symbol key cannot be encoded as JSON')
    if (Array.isArray(v)) {
      if (namedKeysOf(v).length > 0) reject(path, 'a named property of an array cannot be encoded as JSON')
      return
    }
    const prototype = Object.getPrototypeOf(v)
    if (prototype !== null && Object.getPrototypeOf(prototype) !== null) {
      const remedy = Symbol.iterator in v ? 'convert it to an array' : 'copy its fields into a plain object'
      reject(
        path,
        `an instance of ${prototype.constructor?.name ?? 'a class'} cannot be encoded as JSON; ${remedy}`,
      )
    }
  }
}

export function pathOfMember(path: string, name: string | number): string {
  if (typeof name === 'number') return `${path}[${name}]`
  return /^[A-Za-z_$][\w$]*$/.test(name) ? `${path}.${name}` : `${path}[${JSON.stringify(name)}]`
}

/**
 * Returns JSON with sorted keys and without whitespace, so that equal values produce equal strings. The value
 * must be plain JSON data, such as a result of `JSON.parse`.
 */
export function canonicalJson(value: unknown): string {
  const chunks: string[] = []
  writeSortedJson(value, 'name', (chunk) => chunks.push(chunk))
  return chunks.join('')
}

export function parseJsonOr(text: string, fallback: unknown): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return fallback
  }
}

/** Returns the unchanged text of a member, or undefined if `json` is not a JSON object with that member. */
export function memberText(json: string, name: string): string | undefined {
  if (!Object.hasOwn(Object(parseJsonOr(json, undefined)), name)) return undefined
  let found: string | undefined
  let depth = 0
  let start = json.indexOf('{') + 1
  let isInString = false
  let isWanted = false
  for (const { 0: token, index } of json.matchAll(/\\.|["{}[\],:]/g)) {
    if (token === '"') isInString = !isInString
    if (isInString) continue
    if (depth === 1 && ':,}'.includes(token)) {
      const text = json.slice(start, index).trim()
      if (isWanted) found = text
      isWanted = token === ':' && JSON.parse(text) === name
      start = index + 1
    }
    if ('{['.includes(token)) depth += 1
    if ('}]'.includes(token)) depth -= 1
  }
  return found
}
