/**
 * Tracks which conflicts are decided, and what is left to try for the others. Does no I/O.
 *
 * A *candidate* is two recorded calls that may show a conflict. A conflict has up to eight, and most candidates serve
 * several conflicts. A conflict is *open* until the search of a candidate has decided it, or until none is left to try.
 * An *entry* is a point at which the tests are paused, so that their process can repeat the calls.
 */

import type { HuntScenario, PairVerdict, StopCondition } from '../model.ts'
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

/** Says where the calls get their ids, if the recorded ones do not fit the stub of the paused test. */
export type Stubbing = Pick<HuntScenario, 'isInOwnTest' | 'borrowedIds'>

/** Two recorded calls to search, and how far their search has got. */
export interface Candidate {
  readonly example: Example
  readonly relation: Relation
  /** The calls at which a test must be forked. */
  readonly images: readonly string[]
  /** The entries at which the calls can still be tried. Empty when their search has ended. */
  entries: readonly StopCondition[]
  /** How many copies have failed to repeat the calls. */
  failures: number
  result?: ConflictResult
  /** The entry at which the calls were last searched, how they were made to work there, and what the search has seen. */
  searchedAt?: StopCondition
  stubbing?: Stubbing
  seen?: Pick<Searched, 'statements' | 'met' | 'passesFirst' | 'hasNotes'>
  /** Set while the search has paused to let other routes run. This conflict stays open, so that the search resumes. */
  pausedFor?: Conflict | undefined
  readonly deeper: ConflictResult[]
}

/** A server is not paused. */
const SERVED: StopCondition = { script: '', operations: [] }

/** If so many examples meet and take other paths, the branches of the conflict probably exclude each other. */
const NEAR_MISSES = 2

/** If so many requests of a route fail even in their own tests, no further copies are started for it. */
const OWN_TEST_FAILURES = 2

export const UNTRIED: ConflictResult = {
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
  readonly #candidates = new Map<Example, Candidate>()
  /** For the id of each conflict whose interleaving has run, the candidate that has run it. */
  readonly #searchedBy = new Map<string, Candidate>()
  /** For each candidate that has found something, the conflicts that it serves. */
  readonly #finders = new Map<Candidate, readonly Conflict[]>()
  readonly #ownTestFailures = new Map<string, number>()
  /** A conflict never opens again, so only these need another look. */
  #open: readonly Conflict[]
  #hasStubs = false

  constructor(conflicts: readonly Conflict[], recording: HuntRecording, isServed: boolean) {
    this.conflicts = conflicts
    this.#open = conflicts
    for (const { examples, relation } of conflicts)
      for (const example of examples)
        if (!this.#candidates.has(example))
          this.#candidates.set(example, candidateOf(example, relation, recording, isServed))
  }

  get searched(): ReadonlySet<string> {
    return new Set(this.#searchedBy.keys())
  }

  candidatesOf({ examples }: Conflict): Candidate[] {
    return examples.map((example) => this.#candidates.get(example) as Candidate)
  }

  /** Returns the candidates whose search has not ended. If one has paused for this conflict, returns only that one. */
  pendingOf(conflict: Conflict): Candidate[] {
    const all = this.candidatesOf(conflict)
    const paused = all.filter(({ pausedFor }) => pausedFor === conflict)
    return paused.length > 0 ? paused : all.filter(({ entries }) => entries.length > 0)
  }

  open(): readonly Conflict[] {
    this.#open = this.#open.filter((conflict) => this.#isOpen(conflict))
    return this.#open
  }

  /** Returns the best pending candidate of each conflict, and then the others. The other candidates of crash checks come last. */
  waiting(conflicts: readonly Conflict[]): Candidate[] {
    const hasFailed = ({ result, pausedFor }: Candidate) => Number(result !== undefined && !pausedFor)
    return conflicts
      .flatMap((conflict) =>
        this.pendingOf(conflict)
          .toSorted((a, b) => hasFailed(a) - hasFailed(b))
          .map((candidate, at) => ({
            candidate,
            rank: at === 0 ? 0 : 1 + Number(conflict.relation === 'crash'),
          })),
      )
      .sort((a, b) => a.rank - b.rank)
      .map(({ candidate }) => candidate)
  }

  /** Notes what a search has seen, and which interleavings it has run. */
  record(candidate: Candidate, entry: StopCondition, verdict: Searched, result: ConflictResult): void {
    const { statements, met, passesFirst, conflicts } = verdict
    const hasNotes = verdict.hasNotes || candidate.seen?.hasNotes === true
    Object.assign(candidate, { searchedAt: entry, seen: { statements, met, passesFirst, hasNotes } })
    for (const id of result.kind === 'clean' ? conflicts : [])
      if (!this.#searchedBy.has(id)) this.#searchedBy.set(id, candidate)
    if (result.findings.length > 0)
      this.#finders.set(
        candidate,
        this.conflicts.filter(({ examples }) => examples.includes(candidate.example)),
      )
  }

  /** Makes each request try its own test before the beginning of its test file. */
  preferOwnTests(): void {
    const isLater = ({ occurrence }: StopCondition) => Number(occurrence === undefined)
    for (const candidate of this.#candidates.values())
      candidate.entries = candidate.entries.toSorted((a, b) => isLater(a) - isLater(b))
  }

  /** Call this when calls have worked only with the stub of a test. The lack of a stub explains the failures so far. */
  noteStub(): void {
    if (this.#hasStubs) return
    this.#hasStubs = true
    this.preferOwnTests()
    for (const candidate of this.#candidates.values()) candidate.failures = 0
  }

  /** Call this when a candidate has failed even in its own test. */
  noteOwnTestFailure({ example: [{ name }] }: Candidate, result: ConflictResult): void {
    const count = (this.#ownTestFailures.get(name) ?? 0) + 1
    this.#ownTestFailures.set(name, count)
    if (count < OWN_TEST_FAILURES) return
    for (const candidate of this.#candidates.values()) {
      if (candidate.example[0].name !== name || candidate.entries.length === 0 || candidate.pausedFor)
        continue
      candidate.entries = candidate.entries.filter(({ occurrence }) => occurrence === undefined)
      if (candidate.entries.length === 0) candidate.result ??= result
    }
  }

  /** Returns the parts of the default deeper search, each with the most suspicious candidate first. */
  deeper(): [Search['depth'], Candidate[]][] {
    const all = this.conflicts.filter(({ relation, isOverwrite }) => relation !== 'crash' && !isOverwrite)
    const candidatesOf = (some: readonly Conflict[]) => [
      ...new Set(some.flatMap((one) => this.candidatesOf(one))),
    ]
    const isClean = ({ result }: Candidate) => result?.kind === 'clean' && result.findings.length === 0
    const searched = new Set(candidatesOf(all).flatMap((one) => (one.seen ? routesOf(one) : [])))
    const writing = all.filter(({ suspicion }) => suspicion !== 'locked' && suspicion !== 'only reads')
    const untried = candidatesOf(writing).filter(
      ({ entries, result }) => entries.length > 0 && result === undefined,
    )
    return [
      ['bodies', candidatesOf(all).filter((one) => one.seen?.hasNotes && isClean(one))],
      [
        'splits',
        untried.sort((a, b) => Number(searched.has(routesOf(a))) - Number(searched.has(routesOf(b)))),
      ],
      ['schedules', candidatesOf(writing).filter(isClean)],
    ]
  }

  /** Returns the candidates of a full search: those that have worked, and the untried ones of other routes. */
  explorable(): Candidate[] {
    const all = [...this.#candidates.values()].filter(({ relation }) => relation !== 'crash')
    const worked = all.filter(({ result }) => result?.kind === 'clean')
    const known = new Set(worked.map(routesOf))
    const isNew = (one: Candidate) => known.size < known.add(routesOf(one)).size
    return [
      ...worked,
      ...all.filter((one) => one.entries.length > 0 && one.result === undefined && isNew(one)),
    ]
  }

  resultOf(conflict: Conflict): ConflictResult {
    const [candidates, decider] = [this.candidatesOf(conflict), this.#deciderOf(conflict)]
    const [nearest] = this.#nearMissesOf(conflict)
    const failed = ['unknown', 'apart'].flatMap((kind) =>
      candidates.filter(({ result }) => result?.kind === kind),
    )
    const result = this.#isOpen(conflict)
      ? UNTRIED
      : ((decider ?? nearest ?? failed[0])?.result ?? (candidates.length === 0 ? IMMOVABLE : OTHER_ROWS))
    const all = [...new Set([...candidates, ...(decider ? [decider] : [])])]
    const results = all.flatMap((one) => [one.result ?? [], one.deeper].flat())
    const findings = results.flatMap((one) => one.findings)
    const isHalfDone = conflict.relation === 'crash' && findings.length > 0
    return {
      ...result,
      findings,
      searched: candidates.flatMap((one, at) => (one.seen && isFinished(one) ? at : [])),
      hasRun: result.kind === 'clean' && this.#searchedBy.has(conflict.id),
      met: [...new Set(all.flatMap(({ seen }) => seen?.met ?? []))],
      remarks: isHalfDone ? [] : [...new Set(results.flatMap(({ remarks = [] }) => remarks))],
    }
  }

  #isOpen(conflict: Conflict): boolean {
    const pending = this.pendingOf(conflict)
    if (pending[0]?.pausedFor === conflict) return true
    return pending.length > 0 && this.#deciderOf(conflict) === undefined
  }

  #deciderOf(conflict: Conflict): Candidate | undefined {
    const decider =
      this.#searchedBy.get(conflict.id) ??
      this.candidatesOf(conflict).find((one) => decides(one, conflict)) ??
      this.#overwriterOf(conflict) ??
      this.#earlierRaceOf(conflict)
    return (
      decider ??
      (conflict.relation === 'two calls' ? this.#nearMissesOf(conflict)[NEAR_MISSES - 1] : undefined)
    )
  }

  /** Returns the candidate that has shown this write to lose an update of another rival. One fix protects against all. */
  #overwriterOf({ isOverwrite, pair: [route], split }: Conflict): Candidate | undefined {
    if (!isOverwrite) return undefined
    return this.#finderOf(
      ({ rank, cause }) =>
        rank === 'lost update' &&
        cause.routes.includes(route) &&
        cause.targets.includes(split?.first.table ?? ''),
      (one) =>
        one.isOverwrite === true &&
        one.pair[0] === route &&
        one.split?.overwrite?.statement === split?.overwrite?.statement,
    )
  }

  /**
   * Returns the candidate that has shown two different requests of this route to lose an update or to pass a limit in
   * this table. Each further pair of the route's branches would end in the same entry of the report.
   */
  #earlierRaceOf(conflict: Conflict): Candidate | undefined {
    const isOfRoute = ({ relation, pair: [a, b] }: Conflict) =>
      relation === 'two calls' && a === b && a === conflict.pair[0]
    if (!isOfRoute(conflict)) return undefined
    return this.#finderOf(
      ({ rank, cause }) =>
        (rank === 'lost update' || rank === 'passed limit') &&
        cause.targets.includes(conflict.split?.first.table ?? ''),
      isOfRoute,
    )
  }

  /** Returns the first candidate that has such a finding, and serves such a conflict. */
  #finderOf(
    isFinding: (finding: HuntFinding) => boolean,
    isConflict: (conflict: Conflict) => boolean,
  ): Candidate | undefined {
    for (const [candidate, conflicts] of this.#finders) {
      const { result } = candidate
      if (result?.kind === 'clean' && result.findings.some(isFinding) && conflicts.some(isConflict))
        return candidate
    }
    return undefined
  }

  /** Returns the candidates whose calls have worked and met, although they may not have sent the statements of the conflict. */
  #nearMissesOf(conflict: Conflict): Candidate[] {
    const hasMet = ({ seen }: Candidate) =>
      conflict.relation !== 'two calls' || seen?.met.includes(conflict.split?.first.table ?? '')
    return this.candidatesOf(conflict).filter((one) => isFinished(one) && hasMet(one))
  }
}

/** True if the calls have worked, and all their interleavings have run. */
function isFinished({ result, pausedFor }: Candidate): boolean {
  return result?.kind === 'clean' && pausedFor === undefined
}

function decides(candidate: Candidate, { relation, split }: Conflict): boolean {
  const { result, seen } = candidate
  if (!isFinished(candidate)) return result?.kind === 'doubtful'
  // If rows were left out but nothing broke, another request of this kind may have better followers.
  if (relation === 'crash') return result?.remarks === undefined
  // A request that is refused in either order shows no limit.
  if (relation === 'refusal') return seen?.passesFirst === true
  if (relation !== 'two calls' || split === undefined) return true
  const { first, next, rival } = split
  return (
    seen?.met.includes(first.table) === true &&
    [first, next, rival].every(({ statement }) => seen.statements.includes(statement))
  )
}

function routesOf({ example, relation }: Candidate): string {
  return String([relation, ...example.map(({ name }) => name).sort()])
}

function candidateOf(
  example: Example,
  relation: Relation,
  recording: HuntRecording,
  isServed: boolean,
): Candidate {
  const [call] = example
  const isForked = call.image !== undefined
  const scenario =
    isForked && relation === 'crash' ? crashScenarioOf(call, recording.calls) : { actions: example }
  const base = { example, relation, images: imagesOf(scenario), failures: 0, deeper: [] }
  const [reason] = example.flatMap(({ name, obstacles }) => [...obstacles].map((one) => `${name} ${one}`))
  const blocked = example.flatMap((one) => one.blocked ?? [])
  if (reason !== undefined)
    return { ...base, entries: [], result: { kind: 'unknown', reason, blocked, findings: [] } }
  if (isServed || isForked) return { ...base, entries: isServed ? [SERVED] : forkEntries([]) }
  const ports = recording.ports.length > 0 ? recording.ports : undefined
  return { ...base, entries: entriesOf(example, recording).map((one) => ({ ...one, ports })) }
}
