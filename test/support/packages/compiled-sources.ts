/**
 * Compiles the packages' sources to a cache, from which Node imports them itself. Vite would transform more than
 * a thousand files in every run, send each to every worker, and turn each use of an import into a function call.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { transform, version } from 'esbuild'
import type { Plugin } from 'vitest/config'

const root = fileURLToPath(new URL('../../..', import.meta.url))
/** Vitest leaves the modules under node_modules to Node. */
const CACHE = join(root, 'node_modules/.cache/holdfast-sources')
const FOLDERS = ['src', 'devtools/src'].map((folder) => join(root, folder))

/** Maps each entry point, such as `holdfast/lock`, to its source file, as in tsconfig.json. */
type EntryPoints = Readonly<Record<string, [string]>>

let compiled: Promise<void> | undefined

/** Redirects the imports of source files to the cache, except for those in the folders `leftToVite`. */
export function compiledSources(entryPoints: EntryPoints, leftToVite: readonly string[]): Plugin {
  return {
    // Vitest's cache tells projects apart by the names of their plugins.
    name: `compiled sources except [${leftToVite}]`,
    enforce: 'pre',
    config() {
      compiled ??= compileChangedFiles(entryPoints)
      return compiled
    },
    resolveId(id, importer) {
      const file = resolve(dirname(importer ?? root), id)
      const isRedirected = isSource(file) && !leftToVite.some((folder) => file.startsWith(join(root, folder)))
      return isRedirected ? compiledPath(file).replaceAll('\\', '/') : undefined
    },
  }
}

function isSource(file: string): boolean {
  const isInPackage = FOLDERS.some((folder) => file.startsWith(folder))
  return isInPackage && file.endsWith('.ts') && !/studio[\\/]app[\\/]/.test(file) && existsSync(file)
}

function compiledPath(file: string): string {
  return join(CACHE, `${relative(root, file)}.mjs`)
}

async function compileChangedFiles(entryPoints: EntryPoints): Promise<void> {
  const index = join(CACHE, 'index.json')
  const settings = JSON.stringify([root, version, entryPoints, String(compile)])
  const last = existsSync(index) ? JSON.parse(readFileSync(index, 'utf8')) : undefined
  const files = FOLDERS.flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((file) => join(folder, file)),
  ).filter(isSource)
  const times = Object.fromEntries(files.map((file) => [file, statSync(file).ctimeMs]))
  const changed = files.filter((file) => last?.settings !== settings || last.times[file] !== times[file])
  await Promise.all(changed.map((file) => compile(file, entryPoints)))
  if (changed.length > 0) writeFileSync(index, JSON.stringify({ settings, times }))
}

async function compile(file: string, entryPoints: EntryPoints): Promise<void> {
  const source = readFileSync(file, 'utf8').replace(
    /(?<=^(?:import|export|\}).* from '|^import '|\bimport\(')[^']+/gm,
    (name) => {
      const [entryPoint] = entryPoints[name] ?? []
      if (entryPoint !== undefined) return pathToFileURL(compiledPath(join(root, entryPoint))).href
      return isSource(resolve(dirname(file), name)) ? `${name}.mjs` : name
    },
  )
  const { code } = await transform(source, {
    loader: 'ts',
    target: 'node26',
    sourcefile: file,
    sourcemap: 'inline',
    sourcesContent: false,
    define: { 'import.meta.url': JSON.stringify(pathToFileURL(file)) },
  })
  mkdirSync(dirname(compiledPath(file)), { recursive: true })
  writeFileSync(compiledPath(file), code)
}
