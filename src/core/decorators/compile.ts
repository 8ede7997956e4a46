/**
 * TypeORM and NestJS read the types of decorated members at run time. `tsx` leaves these types out, so files with decorators
 * are compiled by the TypeScript of the user's project, with the project's own options.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'

type CompilerOptions = Readonly<Record<string, unknown>>
export type ModuleFormat = 'module' | 'commonjs'

/** The project's TypeScript: options of a tsconfig.json, and the JavaScript of one file. */
interface Compiler {
  options(config: string): CompilerOptions
  compile(path: string, text: string, options: CompilerOptions): string
}

const DECORATOR = /^\s*@[\w$]/m
const compilers = new Map<string, Compiler | undefined>()
const configs = new Map<string, CompilerOptions>()

/** The file as JavaScript; undefined if `tsx` does the same: no decorators, or `emitDecoratorMetadata` is not on. */
export function compileDecorated(path: string, format: ModuleFormat): string | undefined {
  if (!/\.[cm]?ts$/.test(path) || /[\\/]node_modules[\\/]/.test(path)) return undefined
  const text = readFileSync(path, 'utf8')
  const config = DECORATOR.test(text) ? findUp(path, 'tsconfig.json') : undefined
  const compiler = config === undefined ? undefined : compilerOf(config)
  if (config === undefined || compiler === undefined) return undefined
  const options = configs.get(config) ?? compiler.options(config)
  configs.set(config, options)
  if (options.emitDecoratorMetadata !== true) return undefined
  return compiler.compile(path, text, {
    target: options.target ?? 'es2022',
    useDefineForClassFields: options.useDefineForClassFields,
    module: format === 'module' ? 'esnext' : 'commonjs',
    esModuleInterop: true,
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
    isolatedModules: true,
    inlineSourceMap: true,
    inlineSources: true,
  })
}

/** How Node loads the file, by its name or the nearest package.json. */
export function formatOf(path: string): ModuleFormat {
  if (path.endsWith('.mts')) return 'module'
  if (path.endsWith('.cts')) return 'commonjs'
  const manifest = findUp(path, 'package.json')
  const { type } = manifest === undefined ? {} : JSON.parse(readFileSync(manifest, 'utf8'))
  return type === 'module' ? 'module' : 'commonjs'
}

function findUp(path: string, name: string): string | undefined {
  for (let folder = dirname(path); ; folder = dirname(folder)) {
    if (existsSync(join(folder, name))) return join(folder, name)
    if (dirname(folder) === folder) return undefined
  }
}

function compilerOf(config: string): Compiler | undefined {
  if (!compilers.has(config)) compilers.set(config, findCompiler(createRequire(config)))
  return compilers.get(config)
}

function findCompiler(require: NodeJS.Require): Compiler | undefined {
  try {
    const api = require('typescript')
    // From version 7 on, TypeScript is a program and has no stable API.
    return typeof api.transpileModule === 'function' ? byApi(api) : byProgram(require)
  } catch {
    return undefined
  }
}

// biome-ignore lint/suspicious/noExplicitAny: the API of the user's TypeScript, whose types are not ours
function byApi(ts: any): Compiler {
  return {
    options(config) {
      const { config: json } = ts.readConfigFile(config, ts.sys.readFile)
      // Only the options are of interest, not which files there are.
      const host = { ...ts.sys, readDirectory: () => [] }
      const { options } = ts.parseJsonConfigFileContent(json, host, dirname(config))
      return { ...options, target: options.target && ts.ScriptTarget[options.target] }
    },
    compile(fileName, text, options) {
      const { options: compilerOptions } = ts.convertCompilerOptionsFromJson(options, dirname(fileName))
      return ts.transpileModule(text, { fileName, compilerOptions }).outputText
    },
  }
}

function byProgram(require: NodeJS.Require): Compiler {
  const program = join(dirname(require.resolve('typescript/package.json')), 'bin/tsc')
  const run = (args: readonly string[]): string =>
    spawnSync(process.execPath, [program, ...args], { encoding: 'utf8' }).stdout
  return {
    options: (config) => JSON.parse(run(['--showConfig', '-p', config])).compilerOptions ?? {},
    compile(path, _text, options) {
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-decorators-'))
      try {
        const flags = Object.entries(options).flatMap(([name, value]) =>
          value === undefined ? [] : [`--${name}`, String(value)],
        )
        run(['--ignoreConfig', '--noCheck', '--noResolve', '--noLib', ...flags, '--outDir', folder, path])
        return readFileSync(join(folder, basename(path).replace(/ts$/, 'js')), 'utf8')
      } finally {
        rmSync(folder, { recursive: true, force: true })
      }
    },
  }
}
