/**
 * Warns if a callback writes through the library's root object instead of `tx`. Such a write uses another
 * connection, so it is not rolled back if the callback fails, and a retry repeats it. If the transaction
 * times out, its error names the write (store/transaction/outside-write.ts).
 */

import { types } from 'node:util'
import { usersFrames } from '../../core/diagnostics/users-frames.ts'
import { textOf } from '../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import { originalOf } from '../../store/orm/members.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'
import { type OutsideWrite, outsideWriteOf } from '../../store/transaction/outside-write.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'

const MAX_FRAMES = 50
const WRITE = /^\s*(?:insert|update|delete|merge)\b/i

const wrapped = sharedByCopies('writes', () => new WeakSet<object>())
const reported = new WeakMap<object, Set<string>>()

/** Returns true the first time that it sees `target`, so that a second `holdfast(db)` adds no listeners. */
export function isNew(target: object): boolean {
  return !wrapped.has(target) && Boolean(wrapped.add(target))
}

export function isWrite(statement: unknown): boolean {
  return WRITE.test(String(textOf(statement)))
}

/**
 * Patches `methods` of `target` to detect writes that bypass a callback's transaction. A call is treated as a
 * write if `writes` returns true for its first argument.
 */
export function watchWrites(
  root: object,
  target: object,
  methods: readonly string[],
  writes: (first: unknown) => boolean = () => true,
): void {
  if (!isNew(target)) return
  for (const method of methods.filter((name) => typeof Reflect.get(target, name) === 'function')) {
    const original = originalOf(target, method)
    function value(this: unknown, ...given: unknown[]): unknown {
      const write = enclosingScopes().length > 0 && writes(given[0]) ? noteWrite(root) : undefined
      return write === undefined ? original(this, given) : follow(write, original(this, given))
    }
    Object.defineProperty(target, method, {
      value,
      writable: true,
      configurable: true,
      enumerable: Object.hasOwn(target, method),
    })
  }
}

/** A call that the application makes on its library's root object, inside a callback on the same database. */
export interface CallInCallback {
  readonly scope: OwnScope
  /** Captures the stack trace of the call. */
  readonly trace: Error
}

/** Returns undefined unless a callback on the database `root` is running. */
export function callInCallback(root: object): CallInCallback | undefined {
  const scope = enclosingScopes().find(({ store }) => engineOf(store).library?.root === root)
  if (scope === undefined) return undefined
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = MAX_FRAMES
  const trace = new Error()
  Error.stackTraceLimit = stackTraceLimit
  return { scope, trace }
}

/** Records the write if a callback on the database `root` is running, and warns once per call site. */
export function noteWrite(root: object, call = callInCallback(root)): OutsideWrite | undefined {
  const library = call && engineOf(call.scope.store).library
  if (call === undefined || library === undefined) return undefined
  const [frame] = usersFrames(call.trace)
  const at = frame === undefined ? 'unknown' : `${frame.file}:${frame.line}`
  const lines = reported.get(library) ?? new Set()
  if (!lines.has(at))
    library.log.warn(
      'a callback writes outside its transaction, so a retry repeats the write; use tx instead',
      {
        library: library.name,
        at,
      },
    )
  reported.set(library, lines.add(at))
  return outsideWriteOf(call.scope, at)
}

/**
 * Marks the write as pending until `result` settles. Drizzle and Kysely return a query builder, which sends
 * its statement only at the end of a chain of calls, so the results of a builder's methods are tracked too.
 */
export function follow<T>(write: OutsideWrite, result: T): T {
  if (types.isPromise(result)) {
    write.waiting += 1
    return result.finally(() => {
      write.waiting -= 1
    }) as T
  }
  // A lazy result of Prisma 8 calls its own `toArray` when it is awaited.
  const { toArray } = Object(result)
  if (typeof toArray === 'function')
    return Object.assign(result as T & object, { toArray: () => follow(write, toArray.call(result)) })
  if (!isBuilder(result)) return result
  return new Proxy(result, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name)
      if (typeof member !== 'function' || name === 'constructor') return member
      return (...given: unknown[]) => follow(write, member.apply(target, given))
    },
  })
}

/**
 * Recognizes a query builder by `execute`, or by a method that continues an insert, update or merge.
 * Iterables are excluded, because arrays and maps also have a `values` method.
 */
function isBuilder(value: unknown): value is object {
  if (typeof value !== 'object' || value === null || Symbol.iterator in value) return false
  return ['execute', 'values', 'set', 'using'].some((name) => typeof Reflect.get(value, name) === 'function')
}

/**
 * Tracks pending writes for a library that emits events before and after each statement. `key` pairs the two
 * events.
 */
export class WritesInFlight {
  readonly #writes = new Map<unknown, OutsideWrite>()

  begin(key: unknown, write: OutsideWrite | undefined): void {
    if (write === undefined) return
    write.waiting += 1
    this.#writes.set(key, write)
  }

  end(key: unknown): void {
    const write = this.#writes.get(key)
    if (write !== undefined) write.waiting -= 1
    this.#writes.delete(key)
  }
}
