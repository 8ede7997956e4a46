/** Runs a TypeScript fixture in a child process, which a test can freeze or kill. */
import { type ChildProcess, spawn } from 'node:child_process'
import { rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { buildSync } from 'esbuild'
import { onTestFinished } from 'vitest'
import { type UntilOptions, until } from './wait.ts'

const FROM_SOURCES = new URL('../../scripts/from-sources.mjs', import.meta.url).href

const root = fileURLToPath(new URL('../..', import.meta.url))

/** Loading a source map doubles the time that a fixture needs to start, so it is only for debugging. */
const HAS_SOURCE_MAPS = Boolean(process.env.HOLDFAST_TEST_SOURCE_MAPS || process.env.HOLDFAST_TEST_COVERAGE)
const SOURCE_MAP_FLAGS = HAS_SOURCE_MAPS ? ['--enable-source-maps'] : []

export interface Exit {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
}

export interface FixtureOptions {
  readonly args?: readonly string[]
  /** Environment variables for the child, in addition to the variables that it inherits. */
  readonly env?: Readonly<Record<string, string>>
  /** Runs the file where it is, instead of bundling it. Needed if it starts other files by relative path. */
  readonly inPlace?: boolean
  /** The caller kills the process. Concurrent tests need this, because Vitest cannot tell whose it is. */
  readonly isKilledByCaller?: boolean
}

export interface Fixture<Line> {
  readonly pid: number
  /** The lines of standard output so far, each parsed as JSON. */
  readonly lines: readonly Line[]
  readonly exited: Promise<Exit>
  stderr(): string
  /** Waits for a matching line. Rejects immediately if the process exits before it writes such a line. */
  line(matches: (line: Line) => boolean, options?: UntilOptions): Promise<Line>
  /** Writes one value as a line of JSON to the standard input. */
  send(value: unknown): void
  kill(signal?: NodeJS.Signals): Promise<Exit>
  /** Suspends the process with SIGSTOP until `thaw` is called. Its connections stay open. */
  freeze(): void
  thaw(): void
}

const running = new Set<ChildProcess>()
process.once('exit', () => {
  for (const child of running) child.kill('SIGKILL')
  for (const path of bundles.values()) rmSync(path, { force: true })
})

/**
 * Starts `file`, with `holdfast/*` resolved to the source files. A process started in a test is killed when
 * the test ends. A process started in a hook must be killed by the caller.
 */
export function startFixture<Line = Record<string, unknown>>(
  file: URL | string,
  { args = [], env = {}, inPlace = false, isKilledByCaller = false }: FixtureOptions = {},
): Fixture<Line> {
  const path = file instanceof URL ? fileURLToPath(file) : file
  const program = inPlace ? ['--import', FROM_SOURCES, path] : [...SOURCE_MAP_FLAGS, bundled(path)]
  const child = spawn(process.execPath, [...program, ...args], {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: ['pipe', 'pipe', 'pipe'],
  })
  running.add(child)
  const lines: Line[] = []
  let stderr = ''
  let exit: Exit | undefined
  let malformed: string | undefined
  createInterface({ input: child.stdout }).on('line', (text) => {
    try {
      lines.push(JSON.parse(text) as Line)
    } catch {
      malformed ??= text
    }
  })
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr += text
  })
  child.stdin.on('error', () => {}) // writes fail after the process was killed
  const exited = new Promise<Exit>((resolve, reject) => {
    child.once('error', reject)
    child.once('close', (code, signal) => {
      running.delete(child)
      exit = { code, signal }
      resolve(exit)
    })
  })

  async function kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<Exit> {
    if (exit === undefined) child.kill(signal)
    return await exited
  }

  async function line(matches: (line: Line) => boolean, options: UntilOptions = {}): Promise<Line> {
    const what = options.what ?? `a line of ${path}`
    const found = await until(
      () => {
        const match = lines.find(matches)
        if (match !== undefined) return { match }
        return malformed !== undefined || exit !== undefined ? { match } : undefined
      },
      { ...options, what },
    )
    if (found.match !== undefined) return found.match
    if (malformed !== undefined) throw new Error(`${path} wrote a line that is not JSON: ${malformed}`)
    throw new Error(`${path} ended (${JSON.stringify(exit)}) before ${what}\n${stderr}`)
  }

  if (!isKilledByCaller && insideTest()) onTestFinished(async () => void (await kill()))
  return {
    get pid() {
      return child.pid ?? 0
    },
    lines,
    exited,
    stderr: () => stderr,
    line,
    send: (value) => void child.stdin.write(`${JSON.stringify(value)}\n`),
    kill,
    freeze: () => void child.kill('SIGSTOP'),
    thaw: () => void child.kill('SIGCONT'),
  }
}

const bundles = new Map<string, string>()

/**
 * Bundles the fixture with Holdfast's source and returns the bundle's path. Compiling on load would add a
 * second to every process start. The bundle is stored inside the repository, so that it finds node_modules.
 */
export function bundled(path: string): string {
  let outfile = bundles.get(path)
  if (outfile === undefined) {
    outfile = join(root, '.cache/fixtures', `${basename(path, '.ts')}-${process.pid}-${bundles.size}.mjs`)
    buildSync({
      entryPoints: [path],
      outfile,
      bundle: true,
      format: 'esm',
      platform: 'node',
      target: 'node26',
      packages: 'external',
      alias: { '#support': './test/support' }, // would otherwise count as an external package
      absWorkingDir: root,
      sourcemap: HAS_SOURCE_MAPS && 'inline',
      tsconfig: join(root, 'tsconfig.json'), // with the paths for `holdfast/x`
      logLevel: 'error',
    })
    bundles.set(path, outfile)
  }
  return outfile
}

function insideTest(): boolean {
  try {
    onTestFinished(() => {})
    return true
  } catch {
    return false
  }
}
