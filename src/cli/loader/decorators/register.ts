import Module from 'node:module'
import { compileDecorated } from './compile.ts'
import { load } from './hooks.ts'

// biome-ignore lint/suspicious/noExplicitAny: Node does not declare these properties
type Any = any

let registered = false

/** Makes this thread use the TypeScript compiler for files with decorators. Register `tsx` first. */
export function registerDecorators(): void {
  if (registered) return
  registered = true
  const { registerHooks, _extensions: extensions } = Module as Any
  if (typeof registerHooks === 'function') registerHooks({ load })
  else
    Module.register(
      new URL(`./hooks${import.meta.url.slice(import.meta.url.lastIndexOf('.'))}`, import.meta.url),
    )
  for (const extension of ['.ts', '.cts']) {
    const next = extensions[extension]
    if (next === undefined) continue
    extensions[extension] = (module: Any, path: string) => {
      const source = compileDecorated(path, 'commonjs')
      if (source === undefined) next(module, path)
      else module._compile(source, path)
    }
  }
}
