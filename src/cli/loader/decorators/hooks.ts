/** Module loader hooks. They need their own file, because Node before 22.15 runs them in another thread. */
import { fileURLToPath } from 'node:url'
import { compileDecorated, formatOf } from './compile.ts'

interface LoadedModule {
  readonly format: string
  readonly source?: unknown
  readonly shortCircuit?: boolean
}

type NextLoad<Result> = (url: string, context: object) => Result

/** Compiles ES modules that use decorators. `register.ts` handles CommonJS modules. */
export function load<Result>(
  url: string,
  context: object,
  nextLoad: NextLoad<Result>,
): Result | LoadedModule {
  const path = url.startsWith('file:') ? fileURLToPath(url) : undefined
  const source =
    path !== undefined && formatOf(path) === 'module' ? compileDecorated(path, 'module') : undefined
  return source === undefined ? nextLoad(url, context) : { format: 'module', source, shortCircuit: true }
}
