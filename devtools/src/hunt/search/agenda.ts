/**
 * Tracks which conflicts have a result, and what is left to try for the others. Does no I/O.
 *
 * - A *conflict* is a possible race between statements of two calls. It is *open* until a search has reached a verdict,
 *   or until nothing is left to try.
 * - A *candidate* is a pair of recorded calls that may expose a conflict. A conflict has up to eight candidates, and
 *   most candidates belong to several conflicts.
 * - An *entry* is a point at which the tests are paused, so that the calls can be replayed in their process.
 * - The *first pass* runs one interleaving for each conflict. The *deeper search* then runs more of them.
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

/**
 * How to replay calls if the tests stub the login. Such a stub returns a user from the current test run, whose id is
 * not in the recorded rows. So the calls either run inside their own test (`isInOwnTest`), or are rewritten to use the
 * ids of whichever test is paused (`borrowedIds`).
 */
export type Stubbing = Pick<HuntScenario, 'isInOwnTest' | 'borrowedIds'>

/** A pair of recorded calls to search, with the progress of that search. */
export interface Candidate {
  readonly example: Example
  readonly relation: Relation
  /**
   * The calls before which a Python or Ruby test must be forked to replay this pair, such as `test_pay#2`. Empty for
   * Node.
   */
  readonly images: readonly string[]
  /** The remaining points at which the tests can be paused to try these calls. Empty once their search has finished. */
  entries: readonly StopCondition[]
  /** How many times the calls could not be replayed, each time on a newly started application. */
  failures: number
  result?: ConflictResult
  /**
   * Where the tests were paused during the last search of these calls. `stubbing` says how the calls were adapted to
   * that test, and `seen` holds what the search observed.
   */
  searchedAt?: StopCondition
  stubbing?: Stubbing
  seen?: Pick<Searched, 'statements' | 'met' | 'passesFirst' | 'hasNotes'>
  /**
   * Set if the search of these calls was suspended to give other routes a turn. This is the conflict that was being
   * searched. It stays open, so that the search resumes later.
   */
  pausedFor?: Conflict | undefined
  readonly deeper: ConflictResult[]
}

/** A placeholder for --serve, where the search sends its requests to a running server and has no tests to pause. */
const SERVED: StopCondition = { script: '', operations: [] }

/**
 * The search gives up on a conflict after this many *near misses*. In a near miss, both calls use the same row, but
 * take code paths without the statements that may race. If that repeats, those statements probably never meet on one
 * row.
 */
const NEAR_MISSES = 2

/**
 * The last resort for replaying a request is to restart the tests, and pause inside the test that sent it. Restarts are
 * slow, so the hunt stops doing this for a route once it has failed this many times.
 */
const OWN_TEST_FAILURES = 2

export const UNTRIED: ConflictResult = {
  kind: 'untried',
  findings: [],
  reason: 'the timeout expired before this conflict was searched; run the command again, or raise --seconds',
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
  /** For each conflict whose interleaving has run, the pair of calls that ran it. Keyed by the conflict's id. */
  readonly #searchedBy = new Map<string, Candidate>()
  /** The pairs of calls that have exposed a race, each with the conflicts that it was chosen to test. */
  readonly #finders = new Map<Candidate, readonly Conflict[]>()
  readonly #ownTestFailures = new Map<string, number>()
  /**
   * The conflicts that were open at the last check. A closed conflict never opens again, so only these are rechecked.
   */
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

  /**
   * Returns the pairs of calls that can still be tried for this conflict. If the search of one pair was suspended
   * halfway, returns only that pair, so that it is finished first.
   */
  pendingOf(conflict: Conflict): Candidate[] {
    const all = this.candidatesOf(conflict)
    const paused = all.filter(({ pausedFor }) => pausedFor === conflict)
    return paused.length > 0 ? paused : all.filter(({ entries }) => entries.length > 0)
  }

  open(): readonly Conflict[] {
    this.#open = this.#open.filter((conflict) => this.#isOpen(conflict))
    return this.#open
  }

  /**
   * Returns the candidates that still need a search, most urgent first. The best candidate of each conflict comes
   * first, then the fallback candidates for races, and finally those for crash checks.
   */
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

  /** Stores what a search observed, and which interleavings it ran. */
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

  /** From now on, prefers to replay each call inside the test that sent it, where that test's mocks are active. */
  preferOwnTests(): void {
    const isLater = ({ occurrence }: StopCondition) => Number(occurrence === undefined)
    for (const candidate of this.#candidates.values())
      candidate.entries = candidate.entries.toSorted((a, b) => isLater(a) - isLater(b))
  }

  /**
   * Call this when a replay has shown that the tests stub the login. That probably explains why earlier replays failed,
   * so their failures are forgotten. From now on, each call is preferably replayed inside the test that sent it.
   */
  noteStub(): void {
    if (this.#hasStubs) return
    this.#hasStubs = true
    this.preferOwnTests()
    for (const candidate of this.#candidates.values()) candidate.failures = 0
  }

  /** Call this when a request could not be replayed even inside the test that sent it. See `OWN_TEST_FAILURES`. */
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

  /**
   * Returns the extra searches to run after the first pass, in three groups. Each starts with its most suspicious
   * candidate.
   * - `bodies`: candidates that had no finding, but in which a response body differed.
   * - `splits`: candidates that were never tried, beginning with pairs of routes that have not been searched yet.
   * - `schedules`: candidates that had no finding, which are now run with more interruptions.
   */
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

  /**
   * Returns the pairs of calls to search with --schedules. These are all pairs that were replayed successfully. If two
   * routes have no such pair, one of their untried pairs is added.
   */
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
    const candidates = this.candidatesOf(conflict)
    const decider = this.#deciderOf(conflict)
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
      searched: candidates.flatMap((one, at) => (wasSearched(one) ? at : [])),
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

  /**
   * Looks for an earlier finding that makes this search unnecessary, and returns the calls that exposed it. Once a
   * write is known to overwrite one route's changes, testing it against other routes adds nothing, because the fix is
   * the same.
   */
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
   * Like `#overwriterOf`, but for two different requests to one route. If that route has already lost an update or
   * exceeded a limit in this table, the report would merge any new finding with that one. Returns the calls that
   * exposed the earlier race, so that this search can be skipped.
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

  /**
   * Returns the first pair of calls that has exposed a race. The arguments filter by the race and by the tested
   * conflict.
   */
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

  /**
   * Returns the pairs of calls that were fully searched and used the same row, whether or not they reached the
   * statements that may race. See `NEAR_MISSES`.
   */
  #nearMissesOf(conflict: Conflict): Candidate[] {
    const hasMet = ({ seen }: Candidate) =>
      conflict.relation !== 'two calls' || seen?.met.includes(conflict.split?.first.table ?? '')
    return this.candidatesOf(conflict).filter((one) => isFinished(one) && hasMet(one))
  }
}

/** True if the calls could be replayed, and all their interleavings have run. */
function isFinished({ result, pausedFor }: Candidate): boolean {
  return result?.kind === 'clean' && pausedFor === undefined
}

/** True if this pair of calls was itself searched, either in the first pass or in the deeper search. */
function wasSearched(candidate: Candidate): boolean {
  return isFinished(candidate) || candidate.deeper.some(({ kind }) => kind === 'clean')
}

function decides(candidate: Candidate, { relation, split }: Conflict): boolean {
  const { result, seen } = candidate
  if (!isFinished(candidate)) return result?.kind === 'doubtful'
  // A crash check leaves a remark if writes were lost but no later request failed. That is inconclusive, because the
  // later requests of another test may still reveal the damage.
  if (relation === 'crash') return result?.remarks === undefined
  // This pair was chosen because call A seemed to cause the rejection of call B. If B is rejected even when it runs
  // first, that guess was wrong, and the pair proves nothing.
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
