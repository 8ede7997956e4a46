/** Tells Holdfast's wrappers of a library's method from an override of the application. */
import { sharedByCopies } from './shared-by-copies.ts'

/** Maps a wrapper to the instance's own method that it has replaced, or to undefined if that was inherited. */
export const replacedBy = sharedByCopies('wrappers.replacedBy', () => new WeakMap<object, unknown>())

/** Returns what `target[method]` would be without Holdfast's wrappers. */
export function unwrapped(target: object, method: string): unknown {
  let found = Reflect.get(target, method)
  while (replacedBy.has(found)) found = replacedBy.get(found)
  return found ?? Object.getPrototypeOf(target)[method]
}
