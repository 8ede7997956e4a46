/**
 * Turns recorded calls into what a search needs: actions, rows, and where to pause the command. Pure.
 *
 * For a search, the user's command runs a second time. An *entry* is the point at which that run is paused, so that its
 * process can replay the calls. An *example* is a pair of recorded calls to search.
 */
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import type { DatabaseState } from '../database-state.ts'
import { type Action, digest, type HuntScenario, type RecordedCall, type StopCondition } from '../model.ts'
import { fits, segmentsOf } from '../protocols/requests.ts'
import { writtenTables } from '../record/calls.ts'
import { usesIssued } from '../record/credentials.ts'
import type { HuntRecording } from '../record/record.ts'
import type { Example } from './examples.ts'
import type { ConflictNames } from './names.ts'
import { usesOf } from './uses.ts'

/**
 * True if the calls can be replayed while this script is paused. Requests can run in any script, but the callback of
 * `hunt.operation` exists only in the script that created it.
 */
export function canRunAt(example: Example, { script }: StopCondition): boolean {
  return example.every((call) => call.operation === undefined || call.script === script)
}

/**
 * Returns the points at which the tests can be paused to replay these calls, best first. The first request of their
 * test file is preferred, because it is reached soonest. The fallback is to pause at the recorded request itself, in
 * case it needs its test's stubs.
 */
export function entriesOf(example: Example, { calls, exitCode }: HuntRecording): StopCondition[] {
  const { script, isTest } = example[0]
  const operations = [...new Set(example.flatMap(({ operation }) => operation ?? []))].sort()
  const own = example.find(({ request }) => request !== undefined)
  if (own === undefined) return [{ script, operations }]
  const listening = { script, operations, server: own.server }
  const listens = !isTest && own.server !== undefined
  if (typeof exitCode !== 'number' && listens) return [listening]
  const first = calls.find(
    (call) => call.script === script && call.request !== undefined && call.statements.length > 0,
  )
  const at = (call: RecordedCall) => ({
    script,
    operations,
    tests: isTest ? [script] : undefined,
    request: patternOf(call, calls),
  })
  const { request } = at(own)
  const { length } = calls.filter(
    (one) => one.id <= own.id && one.script === script && one.request && fits(one.request, request),
  )
  const inTest = { ...at(own), occurrence: operations.length === 0 ? length : undefined }
  const entries = [at(first ?? own), inTest, ...(listens ? [listening] : [])]
  return [...new Map(entries.map((entry) => [digest(entry), entry])).values()]
}

/**
 * Returns a pattern such as `POST /orders/*`, which identifies this request when the tests run again. Any path segment
 * may be an id that changes between runs, so the pattern keeps only as many literal segments as it needs to exclude
 * earlier requests to other routes.
 */
function patternOf({ id, script, name, request }: RecordedCall, calls: readonly RecordedCall[]): string {
  const segments = segmentsOf(`${request?.method} ${request?.url}`)
  const fixed = name.split('/')
  const patterns = segments.map((_, last) =>
    segments.map((one, at) => (at <= Math.max(1, last) && fixed.includes(one) ? one : '*')).join('/'),
  )
  const earlier = calls.filter((one) => one.id < id && one.script === script && one.name !== name)
  const isOwn = (pattern: string) => !earlier.some((one) => one.request && fits(one.request, pattern))
  return patterns.find(isOwn) ?? (patterns.at(-1) as string)
}

export function scenarioOf(
  [first, second]: Example,
  calls: readonly RecordedCall[],
  names: ConflictNames,
): HuntScenario {
  const hasLines = calls.some(({ statements }) => statements.some(({ frames }) => frames))
  const shared = hasLines ? [] : [first, second].flatMap(usesOf).filter((use) => names.isShared(use))
  return {
    actions: [actionOf(first, calls), actionOf(second, calls)],
    atMs: first.atMs,
    state: first.state as DatabaseState,
    shared: shared.length === 0 ? undefined : [...new Set(shared.map(({ statement }) => statement))],
  }
}

export function actionOf(
  { name, request, operation, image, status, statements, state, kept, isMoved }: RecordedCall,
  calls: readonly RecordedCall[],
): Action {
  const issuer = calls.find((call) => usesIssued(request, call.issued))
  const login = issuer?.request && {
    request: issuer.request,
    issued: issuer.issued ?? {},
    state: (issuer.state ?? state) as DatabaseState,
  }
  return {
    name,
    request,
    operation,
    image,
    status,
    writes: writtenTables(statements, state?.catalog ?? EMPTY_CATALOG),
    kept,
    isMoved,
    login,
  }
}
