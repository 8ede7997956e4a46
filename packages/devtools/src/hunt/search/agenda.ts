/** Tracks which conflicts are decided, and which jobs are left. Does no I/O. See `confirm.ts`. */

import type { PairVerdict, StopCondition } from '../model.ts'
import type { Conflict } from '../plan/conflicts.ts'
import { crashScenarioOf } from '../plan/crash-suspects.ts'
import type { Example } from '../plan/examples.ts'
import { forkEntries, imagesOf } from '../plan/images.ts'
import type { Relation } from '../plan/names.ts'
import { entriesOf } from '../plan/scenario.ts'
import type { HuntRecording } from '../record/record.ts'
import type { ConflictResult } from './cache.ts'
import type { HuntFinding } from './findings/finding.ts'
import type { Search } from './search.ts'

export type Searched = Extract<PairVerdict, { kind: 'searched' }>

/** The search of one example. */
export interface Job {
  readonly example: Example
  readonly relation: Relation
  /** The calls at which a test must be forked. */
  readonly images: readonly string[]
  /** The remaining points at which to pause the application and try this job. Empty when the job has ended. */
  entries: readonly StopCondition[]
  /** How many copies have failed to repeat the calls. */
  failures: number
  /** True if the calls are repeated with the request and the rows of the paused test. */
  isInOwnTest?: boolean
  result?: ConflictResult
  /** The entry at which the first pass has searched the job, and what it has seen. */
  searchedAt?: StopCondition
  seen?: Pick<Searched, 'statements' | 'met' | 'passesFirst' | 'hasNotes'>
  readonly deeper: ConflictResult[]
}

/** A server is not paused. */
const SERVED: StopCondition = { script: '', operations: [] }

/** If so many examples meet and take other paths, the branches of the conflict probably exclude each other. */
const NEAR_MISSES = 2

/** If so many requests of a route fail even in their own tests, no further copies are started for it. */
const OWN_TEST_FAILURES = 2

const UNTRIED: ConflictResult = {
  kind: 'untried',
  findings: [],
  reason:
    'the time limit expired before this conflict was searched; run the command again, or raise --seconds',
}
const IMMOVABLE: ConflictResult = {
  kind: 'apart',
  findings: [],
  reason: 'a job or an operation cannot be moved to another test',
}
const OTHER_ROWS: ConflictResult = { kind: 'apart', findings: [], reason: 'the calls used different rows' }

export class Agenda {
  readonly conflicts: readonly Conflict[]
  readonly #jobs = new Map<Example, Job>()
  /** For the id of each conflict whose split has run, the job that has run it. */
  readonly #searchedBy = new Map<string, Job>()

  readonly #ownTestFailures = new Map<string, number>()

  constructor(conflicts: readonly Conflict[], recording: HuntRecording, isServed: boolean) {
    this.conflicts = conflicts
    for (const { examples, relation } of conflicts)
      for (const example of examples)
        if (!this.#jobs.has(example)) this.#jobs.set(example, jobOf(example, relation, recording, isServed))
  }

  get searched(): ReadonlySet<string> {
    return new Set(this.#searchedBy.keys())
  }

  jobsOf({ examples }: Conflict): Job[] {
    return examples.map((example) => this.#jobs.get(example) as Job)
  }

  isOpen(conflict: Conflict): boolean {
    return (
      this.#deciderOf(conflict) === undefined &&
      this.jobsOf(conflict).some(({ entries }) => entries.length > 0)
    )
  }

  open(): Conflict[] {
    return this.conflicts.filter((conflict) => this.isOpen(conflict))
  }

  /** Returns the next job of each open conflict, followed by their fallbacks. Crashes come after other conflicts. */
  waiting(): Job[] {
    const ranked = this.open().flatMap((conflict) =>
      this.jobsOf(conflict)
        .filter(({ entries }) => entries.length > 0)
        .sort((a, b) => failuresOf(a) - failuresOf(b))
        .map((job, at) => ({ job, rank: 2 * Math.min(at, 1) + Number(job.relation === 'crash') })),
    )
    const hasRaces = ranked.some(({ job }) => job.relation !== 'crash')
    return ranked
      .sort((a, b) => (hasRaces ? a.rank - b.rank : 0) || failuresOf(a.job) - failuresOf(b.job))
      .map(({ job }) => job)
  }

  record(job: Job, entry: StopCondition, verdict: Searched, result: ConflictResult): void {
    const { statements, met, passesFirst, hasNotes, conflicts } = verdict
    Object.assign(job, { searchedAt: entry, seen: { statements, met, passesFirst, hasNotes } })
    for (const id of result.kind === 'clean' ? conflicts : [])
      if (!this.#searchedBy.has(id)) this.#searchedBy.set(id, job)
  }

  /** Call this when a job has failed even in its own test. */
  noteOwnTestFailure({ example: [{ name }] }: Job, result: ConflictResult): void {
    const count = (this.#ownTestFailures.get(name) ?? 0) + 1
    this.#ownTestFailures.set(name, count)
    if (count < OWN_TEST_FAILURES) return
    for (const job of this.#jobs.values()) {
      if (job.example[0].name !== name || job.entries.length === 0) continue
      job.entries = job.entries.filter(({ occurrence }) => occurrence === undefined)
      if (job.entries.length === 0) job.result ??= result
    }
  }

  /** Returns the parts of the default deeper search, each with the most suspicious job first. */
  deeper(): [Search['depth'], Job[]][] {
    const all = this.conflicts.filter(({ relation, isOverwrite }) => relation !== 'crash' && !isOverwrite)
    const jobsOf = (some: readonly Conflict[]) => [...new Set(some.flatMap((one) => this.jobsOf(one)))]
    const isClean = ({ result }: Job) => result?.kind === 'clean' && result.findings.length === 0
    const searched = new Set(jobsOf(all).flatMap((job) => (job.seen ? routesOf(job) : [])))
    const writing = all.filter(({ suspicion }) => suspicion !== 'locked' && suspicion !== 'only reads')
    const untried = jobsOf(writing).filter(
      ({ entries, result }) => entries.length > 0 && result === undefined,
    )
    return [
      ['bodies', jobsOf(all).filter((job) => job.seen?.hasNotes && isClean(job))],
      [
        'splits',
        untried.sort((a, b) => Number(searched.has(routesOf(a))) - Number(searched.has(routesOf(b)))),
      ],
      ['schedules', jobsOf(writing).filter(isClean)],
    ]
  }

  /** Returns the jobs of a full search: those that have worked, and the untried ones of other routes. */
  explorable(): Job[] {
    const all = [...this.#jobs.values()].filter(({ relation }) => relation !== 'crash')
    const worked = all.filter(({ result }) => result?.kind === 'clean')
    const known = new Set(worked.map(routesOf))
    const isNew = (job: Job) => known.size < known.add(routesOf(job)).size
    return [
      ...worked,
      ...all.filter((job) => job.entries.length > 0 && job.result === undefined && isNew(job)),
    ]
  }

  resultOf(conflict: Conflict): ConflictResult {
    const [jobs, decider] = [this.jobsOf(conflict), this.#deciderOf(conflict)]
    const [nearest] = this.#nearMissesOf(conflict)
    const failed = ['unknown', 'apart'].flatMap((kind) => jobs.filter(({ result }) => result?.kind === kind))
    const isOpen = this.isOpen(conflict)
    const job = decider ?? (isOpen ? undefined : (nearest ?? failed[0]))
    const result = job?.result ?? (isOpen ? UNTRIED : jobs.length === 0 ? IMMOVABLE : OTHER_ROWS)
    const all = [...new Set([...jobs, ...(decider ? [decider] : [])])]
    const results = all.flatMap((one) => [one.result ?? [], one.deeper].flat())
    const findings = results.flatMap((one) => one.findings)
    const isHalfDone = conflict.relation === 'crash' && findings.length > 0
    return {
      ...result,
      findings,
      searched: jobs.flatMap((one, at) => (one.seen && one.result?.kind === 'clean' ? at : [])),
      met: [...new Set(all.flatMap(({ seen }) => seen?.met ?? []))],
      remarks: isHalfDone ? [] : [...new Set(results.flatMap(({ remarks = [] }) => remarks))],
    }
  }

  #deciderOf(conflict: Conflict): Job | undefined {
    const decider =
      this.#searchedBy.get(conflict.id) ??
      this.jobsOf(conflict).find((job) => decides(job, conflict)) ??
      this.#overwriterOf(conflict) ??
      this.#earlierRaceOf(conflict)
    return (
      decider ??
      (conflict.relation === 'two calls' ? this.#nearMissesOf(conflict)[NEAR_MISSES - 1] : undefined)
    )
  }

  /** Returns the job that has shown this write to lose an update of another rival. One fix protects against all. */
  #overwriterOf({ isOverwrite, pair: [route], split }: Conflict): Job | undefined {
    if (!isOverwrite) return undefined
    const losesUpdate = ({ rank, cause }: HuntFinding) =>
      rank === 'lost update' &&
      cause.routes.includes(route) &&
      cause.targets.includes(split?.first.table ?? '')
    return this.conflicts
      .filter(
        (one) =>
          one.isOverwrite &&
          one.pair[0] === route &&
          one.split?.overwrite?.statement === split?.overwrite?.statement,
      )
      .flatMap((one) => this.jobsOf(one))
      .find(({ result }) => result?.kind === 'clean' && result.findings.some(losesUpdate))
  }

  /**
   * Returns the job that has shown two different requests of this route to lose an update or to pass a limit in this table. Each
   * further pair of the route's branches would end in the same entry of the report.
   */
  #earlierRaceOf(conflict: Conflict): Job | undefined {
    const isOfRoute = ({ relation, pair: [a, b] }: Conflict) =>
      relation === 'two calls' && a === b && a === conflict.pair[0]
    if (!isOfRoute(conflict)) return undefined
    const isSevere = ({ rank, cause }: HuntFinding) =>
      (rank === 'lost update' || rank === 'passed limit') &&
      cause.targets.includes(conflict.split?.first.table ?? '')
    return this.conflicts
      .filter(isOfRoute)
      .flatMap((one) => this.jobsOf(one))
      .find(({ result }) => result?.kind === 'clean' && result.findings.some(isSevere))
  }

  /** Returns the jobs whose calls have worked and met, although they may not have sent the statements of the conflict. */
  #nearMissesOf(conflict: Conflict): Job[] {
    const hasMet = ({ seen }: Job) =>
      conflict.relation !== 'two calls' || seen?.met.includes(conflict.split?.first.table ?? '')
    return this.jobsOf(conflict).filter((job) => job.result?.kind === 'clean' && hasMet(job))
  }
}

function decides({ result, seen }: Job, { relation, split }: Conflict): boolean {
  if (result?.kind !== 'clean') return result?.kind === 'doubtful'
  // If rows were left out but nothing broke, another request of this kind may have better followers.
  if (relation === 'crash') return result.remarks === undefined
  // A request that is refused in either order shows no limit.
  if (relation === 'refusal') return seen?.passesFirst === true
  if (relation !== 'two calls' || split === undefined) return true
  const { first, next, rival } = split
  return (
    seen?.met.includes(first.table) === true &&
    [first, next, rival].every(({ statement }) => seen.statements.includes(statement))
  )
}

function routesOf({ example, relation }: Job): string {
  return String([relation, ...example.map(({ name }) => name).sort()])
}

function failuresOf({ result }: Job): number {
  return Number(result !== undefined)
}

function jobOf(example: Example, relation: Relation, recording: HuntRecording, isServed: boolean): Job {
  const [call] = example
  const isForked = call.image !== undefined
  const scenario =
    isForked && relation === 'crash' ? crashScenarioOf(call, recording.calls) : { actions: example }
  const job = { example, relation, images: imagesOf(scenario), failures: 0, deeper: [] }
  const [reason] = example.flatMap(({ name, obstacles }) => [...obstacles].map((one) => `${name} ${one}`))
  const blocked = example.flatMap((one) => one.blocked ?? [])
  if (reason !== undefined)
    return { ...job, entries: [], result: { kind: 'unknown', reason, blocked, findings: [] } }
  if (isServed || isForked) return { ...job, entries: isServed ? [SERVED] : forkEntries([]) }
  const ports = recording.ports.length > 0 ? recording.ports : undefined
  return { ...job, entries: entriesOf(example, recording).map((one) => ({ ...one, ports })) }
}
