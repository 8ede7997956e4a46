/** Loader hooks of Node, which run in a separate thread before Node 22.15. */
import { fileURLToPath } from 'node:url'
import { compileDecorated, formatOf } from './compile.ts'

interface Loaded {
  readonly format: string
  readonly source?: unknown
  readonly shortCircuit?: boolean
}

type NextLoad<Result> = (url: string, context: object) => Result

/** For ES modules. CommonJS modules are loaded by `Module._extensions`. */
export function load<Result>(url: string, context: object, nextLoad: NextLoad<Result>): Result | Loaded {
  const path = url.startsWith('file:') ? fileURLToPath(url) : undefined
  const source =
    path !== undefined && formatOf(path) === 'module' ? compileDecorated(path, 'module') : undefined
  return source === undefined ? nextLoad(url, context) : { format: 'module', source, shortCircuit: true }
}
