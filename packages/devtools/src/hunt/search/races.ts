/** Collects the findings of all searches. Each id keeps its first example, gets one file, and gathers its routes. */
import type { RaceFinding } from '../../race/index.ts'
import { byHarm } from '../../race/oracle/harm.ts'
import type { Action, HuntScenario, StopCondition } from '../model.ts'
import type { ConflictNames } from '../plan/names.ts'
import type { Project } from '../record/launch.ts'
import { withoutSecrets } from '../record/secrets.ts'
import type { Job, Searched } from './agenda.ts'
import type { ConflictResult } from './cache.ts'
import { type Accepted, standingOf } from './findings/accepted.ts'
import { findingsIn, type HuntFinding, huntFindingOf, noteIfHarmless } from './findings/finding.ts'
import { identify, originOf, racingUsesOf } from './findings/identity.ts'
import { writeRaceFile } from './findings/race-file.ts'
import type { Host } from './host.ts'
import { minimize } from './minimize.ts'

export interface RacesOptions {
  readonly out: string
  readonly accepted: Accepted
  readonly remedies: boolean
  /** The findings of earlier runs. */
  readonly known: readonly HuntFinding[]
  progress(text: string): void
}

export class Races {
  /** For each new race whose remedies are not tried yet, the job that has found it. */
  readonly withoutRemedy = new Map<string, Job>()
  readonly #project: Project
  readonly #names: ConflictNames
  readonly #options: RacesOptions
  readonly #first = new Map<string, HuntFinding>()
  readonly #found = new WeakMap<Host, Map<string, RaceFinding>>()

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

  isKnown(finding: RaceFinding, scenario: HuntScenario): boolean {
    const origin = originOf(scenario, this.#project.root)
    return identify([noteIfHarmless(finding, scenario)], origin).some(({ id }) => this.#first.has(id))
  }

  foundOn(host: Host, id: string): RaceFinding | undefined {
    return this.#found.get(host)?.get(id)
  }

  setRemedy(id: string, remedy: string | undefined): void {
    if (remedy !== undefined) this.#first.set(id, { ...(this.#first.get(id) as HuntFinding), remedy })
  }

  /** Returns each race once, as it is now. Of the notes, only one is kept, and only if there is nothing else. */
  latest(findings: readonly HuntFinding[]): HuntFinding[] {
    return [...new Set(findings.map(({ id }) => this.#first.get(id) as HuntFinding))]
      .sort((a, b) => byHarm(a.harm, b.harm))
      .filter(({ harm }, at) => at === 0 || harm !== 'body')
  }

  /** Stores the findings of a search, and writes a file for each new race. */
  async keep(host: Host, entry: StopCondition, job: Job, verdict: Searched): Promise<ConflictResult> {
    const { out, accepted, remedies, progress } = this.#options
    const [{ report, scenario }, { secrets }, { root }] = [verdict, host, this.#project]
    const found = this.#found.get(host) ?? new Map<string, RaceFinding>()
    this.#found.set(host, found)
    const findings: HuntFinding[] = []
    for (const { id, cause, finding } of identify(
      report ? findingsIn(report) : [],
      originOf(scenario, root),
    )) {
      let shown = huntFindingOf({ id, cause, finding: withoutSecrets(finding, secrets) }, scenario, root)
      if (!found.has(id)) found.set(id, finding)
      if (!this.#first.has(id) && standingOf(shown, accepted) === 'race') {
        const needed = await neededPartOf(verdict, finding, host)
        shown = { ...shown, file: writeRaceFile(this.#project, { out, id, secrets }, { entry, ...needed }) }
        if (remedies) this.withoutRemedy.set(id, job)
        progress(`confirmed a race of ${shown.pair.join(' and ')}`)
      }
      const first = this.#first.get(id) ?? shown
      const { task, uses } = racingUsesOf(finding)
      const [read, write] = [uses[0], uses.at(-1)]
      const sharing = read && write ? this.#names.routesSharing(shown.pair[task] as string, read, write) : []
      const routes = new Set([...first.otherRoutes, ...shown.pair, ...sharing])
      this.#first.set(id, { ...first, otherRoutes: [...routes].filter((one) => !first.pair.includes(one)) })
      findings.push(shown)
    }
    const isRace = findings.some((one) => standingOf(one, accepted) === 'race')
    const notes = report?.notes.map((note) => note.replace(/^[AB] /, 'a request ')) ?? []
    const reason = isRace ? undefined : doubtOf(verdict)
    const result = { findings, remarks: [...notes, ...verdict.ignored] }
    return reason === undefined ? { ...result, kind: 'clean' } : { ...result, kind: 'unknown', reason }
  }
}

/** Says why a search without a race cannot pass. */
function doubtOf({ report, untested }: Searched): string | undefined {
  if (report?.finding !== undefined && report.finding.difference === undefined)
    return `the search cannot start before the fault "${report.finding.anomaly}" is fixed`
  return report?.coverage.unrepeated
    ? 'one run did not match any serial order, but a replay did not reproduce it'
    : untested[0]
}

/** Returns the part of a scenario that belongs in its race file. */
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
