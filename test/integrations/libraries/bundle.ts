/** Minified bundles of Holdfast and of the libraries, in which no class keeps its name. */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { type BuildOptions, build, type Plugin } from 'esbuild'
import type * as adapters from './adapters.ts'

const pathOf = (file: string): string => fileURLToPath(new URL(file, import.meta.url))
const ROOT = pathOf('../../../')
const MINIFIED = { bundle: true, minify: true, platform: 'node', logLevel: 'error' } satisfies BuildOptions

/** Returns the exports of `contents`, from a bundle with its own copies of Holdfast and of the imported packages. */
export async function bundled<Exports>(contents: string): Promise<Exports> {
  const stdin = { contents, resolveDir: pathOf('.') }
  const { outputFiles } = await build({
    ...MINIFIED,
    stdin,
    format: 'cjs',
    target: 'node26',
    write: false,
    tsconfig: `${ROOT}tsconfig.json`,
  })
  const module = { exports: {} }
  new Function('module', 'require', outputFiles[0]?.text as string)(module, createRequire(import.meta.url))
  return module.exports as Exports
}

export function otherCopy(): Promise<typeof adapters> {
  return bundled("export * from './adapters.ts'")
}

/** Writes the entry points of Holdfast to `.cache/bundled`, from where the project `bundled` imports them. */
export async function bundleHoldfast(): Promise<void> {
  const paths: Record<string, [string]> = JSON.parse(readFileSync(`${ROOT}tsconfig.json`, 'utf8'))
    .compilerOptions.paths
  const entries = Object.entries(paths).filter(([entry]) => /^holdfast(\/(?!internal\/cli)|$)/.test(entry))
  await build({
    ...MINIFIED,
    absWorkingDir: ROOT,
    entryPoints: {
      ...Object.fromEntries(entries.map(([entry, [source]]) => [entry, source])),
      'local-relays': 'src/messaging/local-relays.ts',
    },
    outdir: '.cache/bundled',
    format: 'esm',
    splitting: true,
    packages: 'external',
  })
}

const DRIZZLE = [
  '',
  '/pg-core',
  '/sqlite-core',
  '/node-postgres',
  '/postgres-js',
  '/pglite',
  '/better-sqlite3',
]
const PRISMA_8 = ['/runtime', '/contract-builder']
/** Prisma's generated client is minified already, and PGlite and better-sqlite3 load binary files. */
const BUNDLED =
  /^(drizzle-orm|kysely|knex|typeorm|sequelize|pg$|postgres|@prisma\/(?:adapter-pg|orm-postgres)|@mikro-orm\/(?!core))/
const BINARY = ['better-sqlite3', '@electric-sql/pglite']

/**
 * Lets the bundler skip missing packages, because the libraries import even drivers that are not installed.
 */
const skipMissing: Plugin = {
  name: 'skip missing packages',
  setup(bundler) {
    bundler.onResolve({ filter: /^[^./]/ }, async ({ path, pluginData, kind, resolveDir }) => {
      if (pluginData) return undefined
      const { errors } = await bundler.resolve(path, { kind, resolveDir, pluginData: true })
      return errors.length > 0 ? { path, external: true } : undefined
    })
  },
}

/** Bundles the libraries of the folder `version`, for `loader`. */
export async function bundleLibraries(version: string): Promise<void> {
  const { dependencies } = JSON.parse(readFileSync(pathOf(`${version}/package.json`), 'utf8'))
  const names = Object.keys(dependencies)
    .filter((name) => BUNDLED.test(name))
    .flatMap((name) => (name.startsWith('drizzle') ? DRIZZLE.map((path) => name + path) : name))
    .flatMap((name) => (name === '@prisma/orm-postgres' ? PRISMA_8.map((path) => name + path) : name))
  const contents = `module.exports = { ${names.map((name) => `'${name}': () => require('${name}')`)} }`
  await build({
    ...MINIFIED,
    stdin: { contents, resolveDir: pathOf(version) },
    outfile: pathOf(`${version}/.cache/bundled.cjs`),
    external: BINARY,
    plugins: [skipMissing],
    define: { 'import.meta.url': '__filename' },
    tsconfigRaw: {},
  })
}
