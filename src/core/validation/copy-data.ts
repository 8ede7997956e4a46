import { types } from 'node:util'

/**
 * Copies a value deeply, for a callback that may change it and then run again. Functions and instances of the
 * application's classes are shared, because a copy would lack their private state. `structuredClone` would
 * throw for the former, and turn the latter into plain objects.
 */
export function copyData<T>(value: T, copies = new Map<unknown, unknown>()): T {
  if (typeof value !== 'object' || value === null) return value
  if (copies.has(value)) return copies.get(value) as T
  if (Buffer.isBuffer(value)) return Buffer.from(value) as T
  if (ArrayBuffer.isView(value) || types.isArrayBuffer(value)) return structuredClone(value)
  const copy = emptyCopyOf(value)
  if (copy === undefined) return value
  copies.set(value, copy)
  if (types.isMap(value) && types.isMap(copy))
    for (const [key, item] of value) copy.set(copyData(key, copies), copyData(item, copies))
  if (types.isSet(value) && types.isSet(copy)) for (const item of value) copy.add(copyData(item, copies))
  for (const key of Reflect.ownKeys(value)) {
    const property = Object.getOwnPropertyDescriptor(value, key) as PropertyDescriptor
    if ('value' in property) property.value = copyData(property.value, copies)
    Object.defineProperty(copy, key, property)
  }
  return copy as T
}

function emptyCopyOf(value: object): object | undefined {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null) return Object.create(prototype)
  if (prototype === Array.prototype) return []
  if (prototype === Map.prototype) return new Map()
  if (prototype === Set.prototype) return new Set()
  return prototype === Date.prototype ? new Date(value as Date) : undefined
}
