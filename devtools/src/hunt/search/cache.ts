/**
 * Manages the folder `.holdfast`, which caches results between hunts.
 *
 * A result belongs to a *conflict*: a possible race between statements of two calls. An *example* is a pair of recorded
 * calls with which the conflict is searched.
 */

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { digest, type Gap } from '../model.ts'
import type { Conflict } from '../plan/conflicts.ts'
import { kindOf } from '../record/calls.ts'
import type { Accepted } from './findings/accepted.ts'
import { entriesOf, fails } from './findings/entries.ts'
import type { HuntFinding } from './findings/finding.ts'

/** How far the search of a conflict has got. */
type Progress =
  | { readonly kind: 'clean' }
  | {
      readonly kind: 'apart' | 'doubtful' | 'unknown' | 'untried'
      readonly reason: string
      readonly remedy?: string | undefined
      /** The outside services that the calls need, and that --allow does not permit. */
      readonly blocked?: readonly string[] | undefined
    }

/**
 * The result of searching a possible race. It can be unfinished and still have findings, because one pair of calls may
 * have exposed a race while others are yet to be searched.
 */
export type ConflictResult = Progress & {
  readonly findings: readonly HuntFinding[]
  /** The indexes of the pairs of calls in `Conflict.examples` that were searched. */
  readonly searched?: readonly number[]
  /** True if the interleaving that tests this conflict has run, so a later hunt of the same code can skip it. */
  readonly hasRun?: boolean
  /** The tables in which both calls accessed the same row. */
  readonly met?: readonly string[]
  /** Observations that are not findings. */
  readonly remarks?: readonly string[]
}

interface Stored {
  /** The cached results, keyed by the id of the conflict. */
  readonly conflicts: Record<string, { readonly key: string; readonly result: ConflictResult }>
  /** The conflicts that the last hunt could not decide with the existing tests. */
  gaps?: readonly Gap[]
}

const SOURCE = new RegExp(
  [
    /(?<!\.race)\.([cm]?[jt]sx?|sql|prisma|py|go|java|kt|scala|rb|php|rs|cs|exs?)$/,
    /^(requirements.*\.txt|(uv|poetry|Gemfile|Cargo)\.lock|go\.sum|pom\.xml|\.env(\..+)?|package(-lock)?\.json|yarn\.lock|pnpm-lock\.yaml)$/,
  ]
    .map(({ source }) => source)
    .join('|'),
)

export class HuntCache {
  readonly #root: string
  readonly #stored: Stored = { conflicts: {} }
  #sources: string | undefined

  constructor(root: string) {
    this.#root = root
    mkdirSync(this.path(''), { recursive: true })
    writeFileSync(this.path('.gitignore'), '*\n')
    try {
      Object.assign(this.#stored, JSON.parse(readFileSync(this.path('hunt.json'), 'utf8')))
      // If the file is missing or unreadable, the cache is empty, and every conflict is searched.
    } catch {}
  }

  path(name: string): string {
    return join(this.#root, '.holdfast', name)
  }

  /** Returns the cached result, unless the code, the schema or the `settings` have changed. */
  recall(conflict: Conflict, settings: unknown): ConflictResult | undefined {
    const { key, result } = this.#stored.conflicts[conflict.id] ?? {}
    if (result?.findings === undefined || key !== this.#keyOf(conflict, settings)) return undefined
    const hasFiles = result.findings.every(({ file = '' }) => existsSync(resolve(this.#root, file)))
    return hasFiles ? result : undefined
  }

  /**
   * Returns the cached results that are still valid. Omits a finding that fails the build but has no race file, as
   * happens when the user removes it from `accepted.json`. The search then runs again and writes the file.
   */
  recallAll(
    conflicts: readonly Conflict[],
    settings: unknown,
    accepted: Accepted,
  ): Map<Conflict, ConflictResult> {
    const all = conflicts.flatMap((conflict) => {
      const result = this.recall(conflict, settings)
      return result === undefined ? [] : [[conflict, result] as const]
    })
    const unfiled = entriesOf(
      all.flatMap(([, { findings }]) => findings),
      accepted,
    )
      .filter((entry) => fails(entry) && entry.finding.file === undefined)
      .flatMap(({ ids }) => ids)
    return new Map(all.filter(([, { findings }]) => !findings.some(({ id }) => unfiled.includes(id))))
  }

  /** Stores the gaps, and each result that has a verdict. */
  remember(results: ReadonlyMap<Conflict, ConflictResult>, settings: unknown, gaps: readonly Gap[]): void {
    const decided = [...results].filter(([, { kind }]) => kind !== 'unknown' && kind !== 'untried')
    const entries = decided.map(([one, result]) => [one.id, { key: this.#keyOf(one, settings), result }])
    Object.assign(this.#stored, { conflicts: Object.fromEntries(entries), gaps })
    writeFileSync(this.path('hunt.json'), JSON.stringify(this.#stored))
  }

  /** Returns the gaps of the last hunt, or undefined if no hunt has finished in this project. */
  recallGaps(): readonly Gap[] | undefined {
    return this.#stored.gaps
  }

  /** Returns the cache key, which includes a hash of the source files. */
  #keyOf({ examples }: Conflict, settings: unknown): string {
    const calls = examples.flat()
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
