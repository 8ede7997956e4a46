import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { pathToFileURL } from 'node:url'
import { registerDecorators } from './decorators/register.ts'

type TsxEntry = './esm/api' | './cjs/api'

interface TsxManifest {
  readonly exports: Readonly<Record<TsxEntry, { readonly import: { readonly default: string } }>>
}

/**
 * Lets this thread import TypeScript, using the `tsx` of the project that contains `path`. Does nothing if
 * `tsx` is not installed. Every thread must call this function, because a worker thread does not inherit the
 * loader hooks that its parent has registered.
 */
export async function registerTsx(path: string): Promise<void> {
  let manifest: string
  try {
    manifest = createRequire(path).resolve('tsx/package.json')
  } catch {
    return
  }
  // Import the ES module build of tsx. Its CommonJS build searches for the loader in the wrong folder.
  const { exports } = JSON.parse(readFileSync(manifest, 'utf8')) as TsxManifest
  // Register both loaders, because a package without "type": "module" uses CommonJS.
  for (const entry of ['./cjs/api', './esm/api'] as const) {
    const api = new URL(exports[entry].import.default, pathToFileURL(manifest))
    const { register } = (await import(api.href)) as { register(): unknown }
    register()
  }
  registerDecorators()
}
