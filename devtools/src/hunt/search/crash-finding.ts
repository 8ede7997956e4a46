/**
 * Checks whether a crash can leave a recorded request half done, confirms that, and reports it in the form of a race.
 *
 * The check runs on a `Host`, a running instance of the application. A *race file* lets `holdfast race` reproduce a
 * finding.
 */
import { HoldfastError } from 'holdfast/internal'
import { accessesOf } from '../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { type Action, type CrashScenario, digest, type RecordedCall, type StopCondition } from '../model.ts'
import { CRASH, crashScenarioOf } from '../plan/crash-suspects.ts'
import type { Project } from '../record/launch.ts'
import { withoutSecrets, withSecrets } from '../record/secrets.ts'
import type { Stubbing } from './agenda.ts'
import type { ConflictResult } from './cache.ts'
import type { CrashVerdict, HalfDone } from './crash-check.ts'
import type { Accepted } from './findings/accepted.ts'
import { type HuntFinding, shownStep } from './findings/finding.ts'
import { idOf } from './findings/identity.ts'
import { writeRaceFile } from './findings/race-file.ts'
import { inLanguageOf } from './findings/wording.ts'
import type { Host } from './host.ts'
import { minimize } from './minimize.ts'

const LEAVES_ROWS_OUT = 'a crash can leave rows out, but no recorded request was affected'

interface Context {
  readonly out: string
  readonly accepted: Accepted
  readonly project: Project
  readonly calls: readonly RecordedCall[]
  readonly known: readonly HuntFinding[]
  readonly host: Host
  readonly entry: StopCondition
  readonly stubbing: Stubbing
  readonly sliceSeconds: number
  progress(text: string): void
}

/** Returns undefined if the check has not finished within `sliceSeconds`. */
export async function checkForCrash(
  call: RecordedCall,
  context: Context,
): Promise<ConflictResult | undefined> {
  const { project, calls, known, host, entry, out, accepted } = context
  const { secrets } = host
  const scenario = { ...crashScenarioOf(call, calls), ...context.stubbing }
  const verdict = await host.checkCrash(scenario, { sliceSeconds: context.sliceSeconds })
  if (verdict.kind === 'unknown') return { ...withoutSecrets(verdict, secrets), findings: [] }
  if (verdict.isUnfinished) return undefined
  const clean = { kind: 'clean', findings: [] } as const
  const actions = scenario.actions.map((one) => (verdict.needsLogin ? one : { ...one, login: undefined }))
  const confirm = () =>
    verdict.halfDone && confirmed({ ...scenario, actions: actions as [Action] }, verdict.halfDone, host)
  let found = await confirm()
  // On a busy machine, one run can miss a write that follows the response. So try once more.
  if (found === 'inconclusive') found = await confirm()
  if (found === 'inconclusive') {
    const reason = `could not confirm that a crash leaves ${call.name} half done`
    return { kind: 'unknown', reason, findings: [] }
  }
  if (found === undefined) return verdict.leavesRowsOut ? { ...clean, remarks: [LEAVES_ROWS_OUT] } : clean
  const finding = crashFindingOf(found.halfDone, { name: call.name, root: project.root }, host)
  const same = known.find(({ id }) => id === finding.id)
  if (same !== undefined) return { ...clean, findings: [same] }
  if (accepted.has(finding.id)) return { ...clean, findings: [finding] }
  const used = new Set(
    calls
      .filter(({ request }) => found.scenario.actions.some((one) => one.request === request))
      .flatMap(({ statements }) =>
        statements.flatMap((one) => accessesOf(one, call.state?.catalog ?? EMPTY_CATALOG)),
      )
      .map(({ table }) => table),
  )
  const needed = await minimize(found.scenario, used, async (smaller) => {
    const halfDone = halfDoneOf(await host.checkCrash(smaller))
    return halfDone && [...describe(halfDone), halfDone.cause]
  })
  context.progress(`confirmed that a crash leaves ${call.name} half done`)
  // An interrupted `minimize` may have left secrets in the scenario, so write no race file. The next hunt writes it.
  if (host.isInterrupted) return { ...clean, findings: [finding] }
  const file = writeRaceFile(project, { out, id: finding.id, secrets }, { entry, ...needed })
  return { ...clean, findings: [{ ...finding, file }] }
}

/**
 * Runs the scenario of a race file. Returns undefined if the request is no longer half done.
 * @throws HUNT_FAILED if a request of the file no longer works
 */
export async function repeatCrash(
  scenario: CrashScenario,
  root: string,
  host: Host,
): Promise<HuntFinding | undefined> {
  const verdict = await host.checkCrash(host.isAlive ? withSecrets(scenario, host.secrets) : scenario, {
    isThorough: true,
  })
  if (verdict.kind === 'unknown')
    throw new HoldfastError('HUNT_FAILED', withoutSecrets({ reason: verdict.reason }, host.secrets))
  if (verdict.reachesLast === false)
    throw new HoldfastError('HUNT_FAILED', {
      reason: `${scenario.actions.at(-1)?.name} fails even without a crash: record again`,
    })
  return verdict.halfDone && crashFindingOf(verdict.halfDone, { root, name: scenario.actions[0].name }, host)
}

/**
 * Confirms a finding by repeating the crash check with fewer follow-up requests. Returns undefined if writes are lost
 * again, but without the same damage. Returns `inconclusive` if the check failed, or if no writes were lost this time.
 */
async function confirmed(
  scenario: CrashScenario,
  { affected, missing }: HalfDone,
  host: Host,
): Promise<{ readonly scenario: CrashScenario; readonly halfDone: HalfDone } | 'inconclusive' | undefined> {
  const [action, ...later] = scenario.actions
  const needed = later.slice(0, affected?.index ?? 0)
  let leavesRowsOut = false
  for (const some of needed.length > 1 ? [needed.slice(-1), needed] : [needed]) {
    const reduced: CrashScenario = { ...scenario, actions: [action, ...some] }
    const verdict = await host.checkCrash(reduced, { isThorough: true })
    leavesRowsOut = verdict.kind === 'checked' && verdict.leavesRowsOut
    const halfDone = halfDoneOf(verdict)
    if (halfDone && digest([halfDone.missing, halfDone.affected?.got]) === digest([missing, affected?.got]))
      return { scenario: some.length > 0 ? reduced : { ...reduced, after: undefined }, halfDone }
  }
  return leavesRowsOut ? undefined : 'inconclusive'
}

function crashFindingOf(
  given: HalfDone,
  { name, root }: Record<'name' | 'root', string>,
  { secrets }: Host,
): HuntFinding {
  const halfDone = withoutSecrets(given, secrets)
  const { missing, writes } = halfDone
  const remedies: Record<HalfDone['cause'], string> = {
    'no transaction': 'one transaction around these writes',
    'escaped write':
      `the write to ${writes[0]?.writes[0] ?? 'the database'} escapes the transaction: ` +
      "use the transaction's connection",
    'early key': 'store the key in the transaction of its effect, as `once` of Holdfast does',
  }
  const id = idOf(`${name} crash`, [...missing].sort())
  return {
    id,
    cause: { code: id, routes: [name], targets: [id], extent: missing.length },
    rank: 'half done',
    harm: 'rows',
    anomaly: 'half done',
    pair: [name, CRASH],
    bodies: [],
    otherRoutes: [],
    senders: 'one request',
    difference: `a crash can lose: ${missing.join(', ')}`,
    changes: describe(halfDone),
    steps: writes.map((step, at) => shownStep({ ...step, task: at === 0 ? 'kept' : 'lost' }, root)),
    remedy: inLanguageOf(writes, remedies[halfDone.cause]),
  }
}

function halfDoneOf(verdict: CrashVerdict): HalfDone | undefined {
  return verdict.kind === 'checked' ? verdict.halfDone : undefined
}

function describe({ left, missing, retry, affected }: HalfDone): string[] {
  return [
    `a crash leaves: ${left.join(', ') || 'only sessions, times or used tokens'}`,
    `${retry === undefined ? 'the client already has its response' : `the retry returns ${retry}`}; ` +
      `still missing: ${missing.join(', ')}`,
    affected === undefined
      ? 'the request has a signature or a key, so its sender relies on the retry'
      : `afterwards ${affected.name} returns ${affected.got} instead of ${affected.expected}`,
  ]
}
