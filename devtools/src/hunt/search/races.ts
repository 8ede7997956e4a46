/**
 * Collects the findings of all searches. If several searches find the same race, the first finding is kept, and the
 * routes of the others are added to it.
 *
 * The report groups findings that need the same fix into one *entry* (see `findings/entries.ts`), and shows only the
 * most harmful of them. If that finding fails the build, the hunt writes a *race file* that reproduces it, and tries
 * out fixes (*remedies*). A *host* is a pair of running application instances.
 */
import { existsSync, rmSync } from 'node:fs'
import type { RaceFinding } from '../../race/index.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import type { Action, HuntScenario, StopCondition } from '../model.ts'
import type { ConflictNames } from '../plan/names.ts'
import type { Project } from '../record/launch.ts'
import { withoutSecrets } from '../record/secrets.ts'
import type { Candidate, Searched } from './agenda.ts'
import type { ConflictResult } from './cache.ts'
import type { Accepted } from './findings/accepted.ts'
import { entriesOf, fails } from './findings/entries.ts'
import { findingsIn, type HuntFinding, huntFindingOf } from './findings/finding.ts'
import { identify, originOf, racingUsesOf } from './findings/identity.ts'
import { raceFileOf, writeRaceFile } from './findings/race-file.ts'
import { byRank, type Calls, isNote, ranked } from './findings/rank.ts'
import { remedyOf } from './findings/wording.ts'
import type { Host } from './host.ts'
import { minimize } from './minimize.ts'

export interface RacesOptions {
  readonly out: string
  readonly accepted: Accepted
  readonly remedies: boolean
  /** The findings that earlier hunts have cached. */
  readonly known: readonly HuntFinding[]
  progress(text: string): void
}

/** A raw finding from a search. Its rows and ids are valid only in the application instances that produced it. */
interface Sighting {
  readonly finding: RaceFinding
  readonly calls: Calls
  readonly catalog: SqlCatalog
}

export class Races {
  readonly #project: Project
  readonly #names: ConflictNames
  readonly #options: RacesOptions
  readonly #first = new Map<string, HuntFinding>()
  readonly #sightings = new WeakMap<Host, Map<string, Sighting>>()
  /** For each new race whose fixes have not been tried yet, the pair of calls that exposed it. */
  readonly #untried = new Map<string, Candidate>()
  /** The ids whose race files this hunt has created. Only these files may be removed again. */
  readonly #created = new Set<string>()

  constructor(project: Project, names: ConflictNames, options: RacesOptions) {
    this.#project = project
    this.#names = names
    this.#options = options
    this.add(options.known)
  }

  get all(): HuntFinding[] {
    return [...this.#first.values()]
  }

  add(findings: readonly HuntFinding[]): void {
    for (const one of findings) if (!this.#first.has(one.id)) this.#first.set(one.id, one)
  }

  /**
   * True if confirming this race would add nothing to the report. Either its id is already known, or a known race is a
   * worse case of it: one with the same code and kind of harm, which damages more tables or columns.
   */
  isKnown(finding: RaceFinding, scenario: HuntScenario, calls: Calls): boolean {
    return identify([finding], originOf(scenario, calls, this.#project.root)).some(
      ({ id, rank, cause: { code, targets, extent } }) =>
        this.#first.has(id) ||
        this.all.some(
          (known) =>
            known.rank === rank &&
            known.cause.code === code &&
            known.cause.extent > extent &&
            targets.every((target) => known.cause.targets.includes(target)),
        ),
    )
  }

  /**
   * Returns the id and the recorded calls of each race that fails the build, and whose fixes have not been tried yet.
   *
   * @param count considers only this many entries from the top of the report
   */
  withoutRemedy(count?: number): [string, Candidate][] {
    return this.#shownIds()
      .slice(0, count)
      .flatMap((id) =>
        this.#untried.has(id) ? [[id, this.#untried.get(id) as Candidate] as [string, Candidate]] : [],
      )
  }

  isFoundOn(host: Host, id: string): boolean {
    return this.#sightings.get(host)?.has(id) === true
  }

  /**
   * Tries fixes for a race. Does nothing unless the race was reproduced on `host`, the running application. Either way,
   * the race is marked as tried, so that the hunt does not return to it.
   */
  async tryRemedies(host: Host, id: string, seconds: number): Promise<void> {
    this.#untried.delete(id)
    const sighting = this.#sightings.get(host)?.get(id)
    const shown = this.#first.get(id) as HuntFinding
    if (sighting === undefined) return
    const results = await host.remedy({ finding: sighting.finding, seconds })
    if (results.every(({ result }) => result === 'not tried')) return
    const remedy = remedyOf(
      ranked(sighting.finding, sighting.calls),
      shown.pair[0] !== shown.pair[1],
      sighting.catalog,
      results,
    )
    this.#first.set(id, { ...shown, remedy: withoutSecrets(remedy, host.secrets) })
  }

  /**
   * Returns the latest version of each finding, without duplicates, most harmful first. A mere difference in a response
   * body is the mildest kind. At most one of those is returned, and only if there is nothing worse.
   */
  latest(findings: readonly HuntFinding[]): HuntFinding[] {
    return [...new Set(findings.map(({ id }) => this.#first.get(id) as HuntFinding))]
      .sort((a, b) => byRank(a.rank, b.rank))
      .filter(({ rank }, at) => at === 0 || rank !== 'differing body')
  }

  /** Stores the findings of a search. Writes a race file for each new one that the report would show. */
  async keep(
    host: Host,
    entry: StopCondition,
    candidate: Candidate,
    verdict: Searched,
  ): Promise<ConflictResult> {
    const { report, scenario, calls, catalog } = verdict
    const { secrets } = host
    const { root } = this.#project
    const sightings = this.#sightings.get(host) ?? new Map<string, Sighting>()
    this.#sightings.set(host, sightings)
    const findings: HuntFinding[] = []
    for (const identified of identify(report ? findingsIn(report) : [], originOf(scenario, calls, root))) {
      const { id, explored: finding } = identified
      const hidden = withoutSecrets({ finding: identified.finding, calls }, secrets)
      const shown = huntFindingOf(
        { ...identified, finding: hidden.finding },
        scenario,
        hidden.calls,
        catalog,
        root,
      )
      const isNew = !this.#first.has(id)
      if (!sightings.has(id)) sightings.set(id, { finding, calls, catalog })
      this.#gather(shown, finding)
      // Only the worst finding of a group gets a race file. Group by the racing code here, although the report may also
      // group findings from different code. A later search can break up such a group, and each part then needs its own
      // file.
      const ofSameCode = this.all.filter(({ cause }) => cause.code === shown.cause.code)
      if (isNew && this.#shownIds(ofSameCode).includes(id)) {
        const needed = await neededPartOf(verdict, finding, host)
        // An interrupted search may have left secrets in the scenario, so write no race file. The next hunt writes it.
        if (!host.isInterrupted) this.#writeFile(id, host, { entry, ...needed })
        if (this.#options.remedies) this.#untried.set(id, candidate)
        this.#options.progress(`confirmed a race of ${shown.pair.join(' and ')}`)
      }
      findings.push(shown)
    }
    const isRace = findings.some(({ id, rank }) => !isNote(rank) && !this.#options.accepted.has(id))
    const notes = report?.notes.map((note) => note.replace(/^[AB] /, 'a request ')) ?? []
    const reason = isRace ? undefined : doubtOf(verdict)
    const result = { findings, remarks: [...notes, ...verdict.ignored] }
    return reason === undefined ? { ...result, kind: 'clean' } : { ...result, kind: 'unknown', reason }
  }

  /**
   * Deletes the race files that this hunt wrote for findings that are now grouped under a worse or an accepted finding.
   */
  removeSuperseded(): void {
    const shown = this.#shownIds()
    for (const id of [...this.#created].filter((one) => !shown.includes(one))) {
      const { file: _, ...finding } = this.#first.get(id) as HuntFinding
      this.#first.set(id, finding)
      rmSync(raceFileOf(this.#project.root, this.#options.out, id), { force: true })
    }
  }

  /** Returns the ids of the findings that the report shows as failures, in the report's order. */
  #shownIds(findings = this.all): string[] {
    return entriesOf(findings, this.#options.accepted)
      .filter(fails)
      .map(({ finding }) => finding.id)
  }

  /**
   * Stores a finding, or merges it into the stored one with the same id. `otherRoutes` collects the routes in which the
   * race was reproduced. `cause.routes` also collects those that only run the same code.
   */
  #gather(shown: HuntFinding, finding: RaceFinding): void {
    const first = this.#first.get(shown.id) ?? shown
    const { task, uses } = racingUsesOf(finding)
    const read = uses[0]
    const write = uses.at(-1)
    const sharing = read && write ? this.#names.routesSharing(shown.pair[task] as string, read, write) : []
    const routes = new Set([...first.otherRoutes, ...shown.pair])
    this.#first.set(shown.id, {
      ...first,
      cause: {
        ...first.cause,
        routes: [...new Set([...first.cause.routes, ...shown.cause.routes, ...sharing])],
      },
      otherRoutes: [...routes].filter((one) => !first.pair.includes(one)),
    })
  }

  #writeFile(id: string, { secrets }: Host, race: HuntScenario & { readonly entry: StopCondition }): void {
    const { out } = this.#options
    if (!existsSync(raceFileOf(this.#project.root, out, id))) this.#created.add(id)
    const file = writeRaceFile(this.#project, { out, id, secrets }, race)
    this.#first.set(id, { ...(this.#first.get(id) as HuntFinding), file })
  }
}

/** Returns the reason why a search that has found no race still does not count as passed, if there is one. */
function doubtOf({ report, untested }: Searched): string | undefined {
  if (report?.finding !== undefined && report.finding.difference === undefined)
    return `the search cannot start before the fault "${report.finding.anomaly}" is fixed`
  return report?.coverage.unrepeated
    ? 'one run did not match any serial order, but a replay did not reproduce it'
    : untested[0]
}

/** Returns the scenario without the tables, headers and logins that its race file does not need. */
function neededPartOf(
  { scenario, needsLogin, tables }: Searched,
  { steps }: RaceFinding,
  host: Host,
): Promise<HuntScenario> {
  const [a, b] = scenario.actions.map((action) =>
    needsLogin ? action : { ...action, login: undefined },
  ) as [Action, Action]
  const used = new Set([...tables, ...steps.flatMap(({ reads, writes }) => [...reads, ...writes])])
  return minimize({ ...scenario, actions: [a, b] }, used, host.observe)
}
