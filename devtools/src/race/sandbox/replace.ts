// biome-ignore lint/suspicious/noExplicitAny: the patches wrap built-in functions with many overloads
type Any = any

/** Replaces `holder[name]` with the result of `make`, which receives the original value. */
export type Replace = (holder: Any, name: string, make: (real: Any) => unknown) => void

/** Returns a `Replace` whose calls each add a function to `undo` that restores the original value. */
export function undoableReplace(undo: (() => void)[]): Replace {
  return (holder, name, make) => {
    const real = holder[name]
    holder[name] = make(real)
    undo.push(() => {
      holder[name] = real
    })
  }
}
