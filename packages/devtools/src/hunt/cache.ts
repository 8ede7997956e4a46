/** Manages the folder `.holdfast`, which caches results and holds database backups during a search. */

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { shapeOf } from '../sql/format.ts'
import type { HuntFinding } from './finding.ts'
import { digest, type RecordedCall } from './model.ts'
import type { Pair } from './predict.ts'

/** How far the search of a pair has got. */
type Progress =
  | { readonly kind: 'clean'; readonly runs: number }
  | { readonly kind: 'apart' | 'unknown'; readonly reason: string }
  /** `variants` holds the results so far, one for each entry of `Pair.variants`. */
  | { readonly kind: 'untried'; readonly reason: string; readonly variants?: readonly CachedPairResult[] }

/** A pair of any kind can have findings, because each of its variants is searched on its own. */
export type CachedPairResult = Progress & {
  readonly findings: readonly HuntFinding[]
  /** Observations that are not findings. */
  readonly remarks?: readonly string[]
}

interface Stored {
  /** The cached results, keyed by pair id. */
  readonly pairs: Record<string, { readonly key: string; readonly result: CachedPairResult }>
  /** A hash of each database's rows after the recording. The next hunt uses it to recognize test data. */
  readonly rows: Record<string, string>
}

const SOURCE =
  /(?<!\.race)\.([cm]?[jt]sx?|sql|prisma)$|^(\.env(\..+)?|package(-lock)?\.json|yarn\.lock|pnpm-lock\.yaml)$/

export class HuntCache {
  readonly #root: string
  readonly #stored: Stored = { pairs: {}, rows: {} }
  readonly #digests = new Map<string, string>()
  #sources: string[] | undefined
  #attributed: ReadonlySet<string> = new Set()

  constructor(root: string) {
    this.#root = root
    mkdirSync(this.path(''), { recursive: true })
    writeFileSync(this.path('.gitignore'), '*\n')
    try {
      Object.assign(this.#stored, JSON.parse(readFileSync(this.path('hunt.json'), 'utf8')))
    } catch {} // Without a readable file, every pair is tried.
  }

  path(name: string): string {
    return join(this.#root, '.holdfast', name)
  }

  rowsLeft(database: string): string | undefined {
    return this.#stored.rows[database]
  }

  leaveRows(database: string, rows: string): void {
    this.#stored.rows[database] = rows
    this.#write()
  }

  /**
   * Records which files sent the statements of these calls. A change to any other source file invalidates all
   * cached results.
   */
  attribute(calls: readonly RecordedCall[]): void {
    this.#attributed = new Set(calls.flatMap((call) => [...call.files]))
  }

  /** Returns the cached result, unless the code, the schema or the `settings` have changed. */
  recall(pair: Pair, settings: unknown): CachedPairResult | undefined {
    const { key, result } = this.#stored.pairs[pair.id] ?? {}
    if (result?.findings === undefined || key !== this.#keyOf(pair, result, settings)) return undefined
    const hasFiles = result.findings.every(({ file = '' }) => existsSync(resolve(this.#root, file)))
    return hasFiles ? result : undefined
  }

  remember(pair: Pair, settings: unknown, result: CachedPairResult): void {
    if (result.kind === 'unknown' && result.findings.every(({ file }) => file === undefined))
      delete this.#stored.pairs[pair.id]
    else this.#stored.pairs[pair.id] = { key: this.#keyOf(pair, result, settings), result }
    this.#write()
  }

  /**
   * Returns the cache key, which includes a hash of the source files. A file is left out if it sent SQL only
   * for unrelated requests. For a finding, all files are included, because the fix may be anywhere.
   */
  #keyOf({ variants }: Pair, { findings }: CachedPairResult, settings: unknown): string {
    const calls = variants.flat()
    const needsAll = findings.length > 0 || calls.some((call) => call.files.size === 0)
    this.#sources ??= sourcesIn(this.#root)
    const files = [
      ...calls.flatMap((call) => [...call.files]),
      ...this.#sources.filter((file) => needsAll || !this.#attributed.has(file)),
    ]
    return digest([
      settings,
      calls.map((call) => [
        call.status,
        call.obstacles.size,
        call.state?.schema,
        call.statements.map(({ text }) => shapeOf(text)),
      ]),
      [...new Set(files.map((file) => this.#digestOf(file)))].sort(),
    ])
  }

  #digestOf(file: string): string {
    const known = this.#digests.get(file) ?? digest(existsSync(file) && readFileSync(file, 'utf8'))
    this.#digests.set(file, known)
    return known
  }

  #write(): void {
    writeFileSync(this.path('hunt.json'), JSON.stringify(this.#stored))
  }
}

function sourcesIn(folder: string): string[] {
  try {
    return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
      const path = join(folder, entry.name)
      if (entry.isDirectory()) return /^(node_modules$|coverage$|\.)/.test(entry.name) ? [] : sourcesIn(path)
      return entry.isFile() && SOURCE.test(entry.name) ? [path] : []
    })
  } catch {
    return [] // The folder is unreadable, for example a container volume that another user owns.
  }
}
