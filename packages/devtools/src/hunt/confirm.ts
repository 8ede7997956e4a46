/**
 * Searches the suspected pairs of requests for races, most likely pair first, until the time limit expires.
 *
 * A job is the search of two specific recorded calls (a `Variant`). To run a job, the user's command is
 * started again and paused at a point that is called an entry. The paused process is called the host.
 * Starting the command is slow, so each host tries all unfinished jobs, including jobs from other test files.
 * A job is finished when it has a verdict, or when all of its own entries have been tried.
 */

import type { RaceReport } from '../race/index.ts'
import { headline } from '../race/report/difference-text.ts'
import type { CachedPairResult } from './cache.ts'
import { usesIssued } from './credentials.ts'
import type { DatabaseState } from './database-state.ts'
import { type Host, withHost } from './host.ts'
import type { Project } from './launch.ts'
import {
  type Action,
  digest,
  type HuntScenario,
  type RecordedCall,
  requestShape,
  type StopCondition,
  statementShape,
} from './model.ts'
import { type Pair, type Variant, writtenTables } from './predict.ts'
import { writeRaceFile } from './race-file.ts'
import type { HuntRecording } from './record.ts'

export interface ConfirmPairOptions {
  readonly seconds: number
  readonly schedules: number | undefined
  readonly remedies: boolean
  readonly out: string
  readonly signal: AbortSignal
  /** Results of earlier runs. */
  readonly known: ReadonlyMap<Pair, CachedPairResult | undefined>
  progress(text: string): void
}

interface Job {
  readonly pair: Pair
  readonly variant: Variant
  readonly score: number
  /** The remaining points at which to pause the application and try this job. Empty when the job is done. */
  entries: readonly StopCondition[]
  result: CachedPairResult
}

const UNTRIED: CachedPairResult = {
  kind: 'untried',
  reason:
    'the time limit expired before the search of this pair finished; run the command again, or raise --seconds',
}
/** The fraction of the time limit that is reserved for trying remedies after a race is confirmed. */
const REMEDY_SHARE = 0.2
const START_MS = 60_000

export class Confirmation {
  readonly #project: Project
  readonly #recording: HuntRecording
  readonly #options: ConfirmPairOptions
  readonly #jobs: readonly Job[]
  readonly #beganMs = performance.now()

  constructor(
    project: Project,
    recording: HuntRecording,
    pairs: readonly Pair[],
    options: ConfirmPairOptions,
  ) {
    this.#project = project
    this.#recording = recording
    this.#options = options
    this.#jobs = pairs
      .flatMap((pair) =>
        pair.variants.map((variant, at): Job => {
          // Later variants get lower scores. The score falls faster if a route is paired with itself.
          const step = pair.names[0] === pair.names[1] ? 4 : 0.2
          const job = { pair, variant, score: pair.score / (1 + at * step) }
          const known = options.known.get(pair)
          const result = known?.kind === 'untried' ? known.variants?.[at] : undefined
          if (result?.kind === 'clean' || result?.kind === 'apart') return { ...job, entries: [], result }
          const [reason] = variant.flatMap(({ name, obstacles }) =>
            [...obstacles].map((one) => `${name} ${one}`),
          )
          return reason === undefined
            ? { ...job, entries: entriesOf(variant, recording), result: UNTRIED }
            : { ...job, entries: [], result: { kind: 'unknown', reason } }
        }),
      )
      .sort((a, b) => b.score - a.score)
  }

  async run(): Promise<void> {
    const { signal, progress } = this.#options
    const { exitCode, durationMs } = this.#recording
    const startMs = START_MS + (exitCode === undefined ? Math.min(durationMs, START_MS) : 2 * durationMs)
    while (this.#secondsLeft() > 0) {
      const entry = this.#jobs.find(({ entries }) => entries.length > 0)?.entries[0]
      if (entry === undefined) return
      progress(
        `starting the command again for ${entry.script}; this repeats its start-up, with any calls to other services`,
      )
      await withHost(this.#project, { entry, startMs, signal }, (host) => this.#useHost(host, entry))
    }
  }

  /** Returns the worst result among the pair's variants. For example, one `race` overrides any `clean`. */
  resultOf(pair: Pair): CachedPairResult {
    const results = this.#jobs.filter((job) => job.pair === pair).map(({ result }) => result)
    const [worst] = ['race', 'unknown', 'untried'].flatMap((kind) =>
      results.filter((one) => one.kind === kind),
    )
    const runs = results.reduce((sum, one) => sum + (one.kind === 'clean' ? one.runs : 0), 0)
    if (worst?.kind === 'untried') return { ...worst, variants: results }
    return worst ?? (runs > 0 ? { kind: 'clean', runs } : (results[0] as CachedPairResult))
  }

  async #useHost(host: Host, entry: StopCondition): Promise<void> {
    const { seconds: budget, remedies } = this.#options
    const found = new Map<Job, string>()
    const hasStarted = host.isAlive
    for (const job of this.#jobs) {
      const seconds = this.#secondsLeft() - (remedies && found.size > 0 ? budget * REMEDY_SHARE : 0)
      if (seconds <= 0 || (hasStarted && !host.isAlive)) break
      const race = await this.#tryJob(host, entry, job, seconds)
      if (race !== undefined) found.set(job, race)
    }
    if (remedies) await this.#tryRemedies(host, found)
  }

  /** Searches one job if it can run at `entry`. Returns the scenario's name if a race is confirmed. */
  async #tryJob(host: Host, entry: StopCondition, job: Job, seconds: number): Promise<string | undefined> {
    const { schedules, out, progress } = this.#options
    const rest = job.entries.filter((one) => digest(one) !== digest(entry))
    const isOwn = rest.length < job.entries.length
    if (!isOwn && (rest.length === 0 || job.result !== UNTRIED || !canRunAt(job.variant, entry)))
      return undefined
    const scenario = scenarioOf(job.variant, this.#recording.calls)
    const verdict = await host.search({
      scenario,
      stopsEarly: true,
      options: { seconds, remedies: false, ...(schedules !== undefined && { schedules }) },
      expected: isOwn ? undefined : job.variant[0].statements.map(statementShape),
    })
    job.entries = verdict.kind === 'unknown' ? rest : []
    if (verdict.kind !== 'searched') {
      if (isOwn || verdict.kind === 'apart') job.result = verdict
      return undefined
    }
    const { finding, tasks, name } = verdict.report
    if (finding === undefined) {
      job.result = verdict.isComplete ? resultWithoutRace(verdict.report) : UNTRIED
      return undefined
    }
    const file = writeRaceFile(this.#project, out, job.pair.id, { entry, ...scenario })
    job.result = {
      kind: 'race',
      difference: headline(finding, tasks),
      remedy: `${finding.remedy} (not tried)`,
      file,
    }
    for (const other of this.#jobs) if (other.pair === job.pair) other.entries = []
    progress(`confirmed a race of ${job.pair.names.join(' and ')}`)
    return name
  }

  async #tryRemedies(host: Host, found: ReadonlyMap<Job, string>): Promise<void> {
    for (const [job, name] of found) {
      const seconds = Math.min(this.#secondsLeft(), this.#options.seconds * REMEDY_SHARE)
      const remedy = seconds > 0 ? await host.remedy(name, seconds) : undefined
      if (remedy !== undefined && job.result.kind === 'race') job.result = { ...job.result, remedy }
    }
  }

  #secondsLeft(): number {
    const { signal, seconds } = this.#options
    return signal.aborted ? 0 : seconds - (performance.now() - this.#beganMs) / 1_000
  }
}

/** Returns the result of a complete search that has not confirmed a race. */
function resultWithoutRace({ coverage, untested }: RaceReport): CachedPairResult {
  const [reason] =
    coverage.unrepeated > 0
      ? ['one run did not match any serial order, but a replay did not reproduce it']
      : untested
  return reason === undefined ? { kind: 'clean', runs: coverage.schedules } : { kind: 'unknown', reason }
}

/** The callback of `hunt.operation` exists only in the script that created it, so it cannot run elsewhere. */
function canRunAt(variant: Variant, { script }: StopCondition): boolean {
  return variant.every((call) => call.operation === undefined || call.script === script)
}

/**
 * Chooses where to pause the user's command for this search. The first choice is the test file's first
 * request, because it is reached soonest. The fallback is the suspected request, which may need stubs from
 * its own test.
 */
function entriesOf(variant: Variant, { calls, exitCode }: HuntRecording): StopCondition[] {
  const { script, isTest } = variant[0]
  const operations = [...new Set(variant.flatMap(({ operation }) => operation ?? []))].sort()
  const own = variant.find(({ request }) => request !== undefined)
  if (own === undefined) return [{ script, operations }]
  const listening = { script, operations, server: own.server }
  const listens = !isTest && own.server !== undefined
  if (typeof exitCode !== 'number' && listens) return [listening]
  const first = calls.find(
    (call) => call.script === script && call.request !== undefined && call.statements.length > 0,
  )
  const shapes = new Set([first, own].flatMap((call) => (call?.request ? requestShape(call.request) : [])))
  return [...[...shapes].map((request) => ({ script, operations, request })), ...(listens ? [listening] : [])]
}

function scenarioOf([first, second]: Variant, calls: readonly RecordedCall[]): HuntScenario {
  return {
    actions: [actionOf(first, calls), actionOf(second, calls)],
    atMs: first.atMs,
    state: first.state as DatabaseState,
  }
}

function actionOf(
  { name, request, operation, status, statements, state }: RecordedCall,
  calls: readonly RecordedCall[],
): Action {
  const issuer = calls.find((call) => usesIssued(request, call.issued))
  const login = issuer?.request && {
    request: issuer.request,
    issued: issuer.issued ?? {},
    state: (issuer.state ?? state) as DatabaseState,
  }
  return { name, request, operation, status, writes: writtenTables(statements), login }
}
