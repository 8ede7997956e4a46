/** Manages the folder `.holdfast`, which caches results. */

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { HuntFinding } from './finding.ts'
import { digest, type Gap } from './model.ts'
import { kindOf, type Pair } from './predict.ts'

/** How far the search of a pair has got. */
type Progress =
  | { readonly kind: 'clean'; readonly runs: number }
  | {
      readonly kind: 'apart' | 'doubtful' | 'unknown' | 'untried'
      readonly reason: string
      readonly remedy?: string | undefined
    }

/** A pair of any kind can have findings, because each of its variants is searched on its own. */
export type CachedPairResult = Progress & {
  readonly findings: readonly HuntFinding[]
  /** The results so far, one for each entry of `Pair.variants`. */
  readonly variants?: readonly CachedPairResult[]
  /** True if the pair has had its brief search, so that the next run can go deeper. */
  readonly isBegun?: boolean
  /** The tables in which the two calls have used a common row. */
  readonly met?: readonly string[]
  /** Observations that are not findings. */
  readonly remarks?: readonly string[]
}

interface Stored {
  /** The cached results, keyed by pair id. */
  readonly pairs: Record<string, { readonly key: string; readonly result: CachedPairResult }>
  /** The gaps of the last hunt. */
  gaps?: readonly Gap[]
}

const SOURCE =
  /(?<!\.race)\.([cm]?[jt]sx?|sql|prisma|py|go|java|kt|scala|rb|php|rs|cs|exs?)$|^(requirements.*\.txt|(uv|poetry|Gemfile|Cargo)\.lock|go\.sum|pom\.xml|\.env(\..+)?|package(-lock)?\.json|yarn\.lock|pnpm-lock\.yaml)$/

export class HuntCache {
  readonly #root: string
  readonly #stored: Stored = { pairs: {} }
  #sources: string | undefined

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

  /** Returns the cached result, unless the code, the schema or the `settings` have changed. */
  recall(pair: Pair, settings: unknown): CachedPairResult | undefined {
    const { key, result } = this.#stored.pairs[pair.id] ?? {}
    if (result?.findings === undefined || key !== this.#keyOf(pair, settings)) return undefined
    const hasFiles = result.findings.every(({ file = '' }) => existsSync(resolve(this.#root, file)))
    return hasFiles ? result : undefined
  }

  remember(pair: Pair, settings: unknown, result: CachedPairResult): void {
    if (result.kind === 'unknown' && result.findings.every(({ file }) => file === undefined))
      delete this.#stored.pairs[pair.id]
    else this.#stored.pairs[pair.id] = { key: this.#keyOf(pair, settings), result }
    writeFileSync(this.path('hunt.json'), JSON.stringify(this.#stored))
  }

  /** Returns the gaps of the last hunt, or undefined if no hunt has ended here. */
  recallGaps(): readonly Gap[] | undefined {
    return this.#stored.gaps
  }

  rememberGaps(gaps: readonly Gap[]): void {
    this.#stored.gaps = gaps
    writeFileSync(this.path('hunt.json'), JSON.stringify(this.#stored))
  }

  /** Returns the cache key, which includes a hash of the source files. */
  #keyOf({ variants }: Pair, settings: unknown): string {
    const calls = variants.flat()
    this.#sources ??= digest(sourcesIn(this.#root).map((file) => digest(readFileSync(file, 'utf8'))))
    return digest([
      settings,
      calls.map((call) => [
        call.status,
        call.obstacles.size,
        call.state?.schema,
        call.statements.length,
        kindOf(call),
      ]),
      this.#sources,
    ])
  }
}

function sourcesIn(folder: string): string[] {
  try {
    return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
      const path = join(folder, entry.name)
      if (entry.isDirectory())
        return /^(node_modules$|coverage$|venv$|\.)/.test(entry.name) ? [] : sourcesIn(path)
      return entry.isFile() && SOURCE.test(entry.name) ? [path] : []
    })
  } catch {
    return [] // The folder is unreadable, for example a container volume that another user owns.
  }
}
