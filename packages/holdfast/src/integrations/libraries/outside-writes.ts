/**
 * Warns if a callback writes through the library's root object instead of `tx`. Such a write uses another
 * connection, so it stays if the callback fails, and a retry repeats it.
 */

import { usersFrames } from '../../core/diagnostics/users-frames.ts'
import { textOf } from '../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import { originalOf } from '../../store/orm/members.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'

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

/** Wraps public methods of `target`. A call is a write if `writes` accepts its first argument. */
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
      if (enclosingScopes().length > 0 && writes(given[0])) noteWrite(root)
      return original(this, given)
    }
    Object.defineProperty(target, method, {
      value,
      writable: true,
      configurable: true,
      enumerable: Object.hasOwn(target, method),
    })
  }
}

/** Warns, once per line of the application, if a callback on the database `root` is running. */
export function noteWrite(root: object): void {
  const library = enclosingScopes()
    .map(({ store }) => engineOf(store).library)
    .find((one) => one?.root === root)
  if (library === undefined) return
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = MAX_FRAMES
  const [frame] = usersFrames(new Error())
  Error.stackTraceLimit = stackTraceLimit
  const at = frame === undefined ? 'unknown' : `${frame.file}:${frame.line}`
  const lines = reported.get(library) ?? new Set()
  if (lines.has(at)) return
  reported.set(library, lines.add(at))
  library.log.warn(
    'a callback writes outside its transaction, so a retry repeats the write; use tx instead',
    {
      library: library.name,
      at,
    },
  )
}
