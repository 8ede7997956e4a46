import { join } from 'node:path'
import { plural } from 'holdfast/internal'
import { type Command, EXIT, hasFlag, textValue, usageError, wholeNumber } from 'holdfast/internal/cli'
import { type Conflict, conflictsOf, pairsLeftOut } from '../../hunt/plan/conflicts.ts'
import { crashSuspects } from '../../hunt/plan/crash-suspects.ts'
import { ConflictNames } from '../../hunt/plan/names.ts'
import { type Suspect, suspectsOf } from '../../hunt/plan/suspects.ts'
import { usesOf } from '../../hunt/plan/uses.ts'
import { type HuntRecording, recordRun, TOO_LONG } from '../../hunt/record/record.ts'
import { coverageOf } from '../../hunt/report/coverage.ts'
import { gapsOf } from '../../hunt/report/gaps.ts'
import {
  conflictResultsOf,
  failuresOf,
  findingsOf,
  type HuntReport,
  isComplete,
  pairText,
  remarksOf,
  sharingRoutesOf,
  unconfirmedRoutesOf,
  unsearchedOf,
} from '../../hunt/report/report.ts'
import { findingLines, summaryLines } from '../../hunt/report/terminal.ts'
import { type ConflictResult, HuntCache } from '../../hunt/search/cache.ts'
import { Confirmation, type ConfirmOptions, type RunCounts } from '../../hunt/search/confirm.ts'
import { ACCEPTED_FILE, addAccepted, readAccepted } from '../../hunt/search/findings/accepted.ts'
import type { HuntFinding } from '../../hunt/search/findings/finding.ts'
import { allowCommandOf } from './allow-command.ts'
import { Progress, secondsNeeded } from './progress.ts'
import { type HuntSession, withProject } from './with-project.ts'
import { writeReports } from './write-reports.ts'

const MIN_WIDTH = 60
/** The width of the report if the output is not a terminal. */
const DEFAULT_WIDTH = 80

/** @experimental Its options and reports may change in any release. */
export const huntCommand: Command = {
  name: 'hunt',
  summary: 'record your tests, and find race conditions and requests that a crash leaves half done',
  description: [
    'Runs COMMAND and records its requests with their PostgreSQL statements. Stop a server with Ctrl-C.',
    'With --serve, the server can be written in any language. COMMAND is then its client, ' +
      'which calls $APP_URL (Thrift: $APP_PORT), or its tests.',
    'It then starts two copies of the application, interleaves the requests whose statements conflict, ' +
      'and writes a race file for each confirmed race.',
    'The report has one entry for each route and fix, the most harmful first. ' +
      'Harmless differences are reported as notes. To accept a finding, add it to FOLDER/accepted.json.',
    'It also retries each request from each of its commits, and reports those that a crash leaves half done.',
    'The search runs on a clone of the database. Cloning requires the CREATEDB privilege, and no other session may be connected to the database.',
  ].join('\n'),
  exitCodes:
    'Exit codes: 0 nothing found. 1 a race or a half-done request was confirmed. ' +
    '2 nothing was confirmed, and the search is not complete. 64 usage.',
  positionals: ['COMMAND...?'],
  options: {
    serve: {
      type: 'string',
      value: 'SERVER',
      summary: 'a shell command that starts the application on $PORT',
    },
    seconds: {
      type: 'string',
      value: 'N',
      summary: 'the timeout for the search, not counting the recording; default 300',
    },
    'all-pairs': {
      type: 'boolean',
      summary:
        'search every conflict between two different routes; default: only rejected requests and overwrites',
    },
    schedules: {
      type: 'string',
      value: 'N',
      summary:
        'after the first pass, run N schedules for each pair of routes; default: a few, for the most suspicious',
    },
    out: {
      type: 'string',
      value: 'FOLDER',
      summary: 'the folder for race files and accepted.json; default races',
    },
    'accept-gaps': {
      type: 'string',
      value: 'REASON',
      summary: 'accept the conflicts that the tests cannot decide; without COMMAND, those of the last hunt',
    },
    fresh: { type: 'boolean', summary: 'ignore the cached results of earlier runs' },
    'no-remedies': { type: 'boolean', summary: 'suggest fixes without testing them' },
    allow: {
      type: 'string',
      value: 'HOST:PORT,…',
      summary:
        'external servers that the application may call during the search; "localhost" allows local servers that start after hunt, and "any" allows all',
    },
    html: { type: 'string', value: 'OUT', summary: 'write the report as an HTML page' },
    sarif: { type: 'string', value: 'OUT', summary: 'write the findings as SARIF, for code scanning' },
    junit: { type: 'string', value: 'OUT', summary: 'write the results as JUnit XML' },
    store: {
      type: 'string',
      value: 'URL',
      summary: 'the database, postgres://… or temporary; default: the one that the application uses',
    },
  },
  examples: [
    { line: 'holdfast hunt -- npm test', does: 'record the tests' },
    { line: 'holdfast hunt -- npm start', does: 'record until Ctrl-C' },
    { line: 'holdfast hunt -- pytest', does: 'record the tests of a Python application' },
  ],

  async run(invocation) {
    const { positionals: command, io } = invocation
    const serve = textValue(invocation, 'serve')
    if (serve?.trim() === '') throw usageError('--serve needs the command that starts the server')
    const out = textValue(invocation, 'out') ?? 'races'
    const gapReason = textValue(invocation, 'accept-gaps')
    if (gapReason?.trim() === '') throw usageError('--accept-gaps needs a reason')
    if (command.length === 0 && serve === undefined) {
      if (gapReason !== undefined) return acceptLastGaps(out, gapReason)
      throw usageError('COMMAND is missing: run "holdfast hunt -- npm test"')
    }
    const progress = new Progress(io.err, process.stderr.isTTY ? process.stderr : undefined)
    const width = Math.max(MIN_WIDTH, process.stdout.columns ?? (Number(io.env.COLUMNS) || DEFAULT_WIDTH))
    const options = {
      seconds: wholeNumber(invocation, 'seconds', { min: 1, max: 86_400 }) ?? 300,
      schedules: wholeNumber(invocation, 'schedules', { min: 10, max: 100_000 }),
      remedies: !hasFlag(invocation, 'no-remedies'),
      out,
      accepted: readAccepted(out),
      fresh: hasFlag(invocation, 'fresh'),
      isAllPairs: hasFlag(invocation, 'all-pairs'),
      width,
    }
    const allow = textValue(invocation, 'allow')?.split(',') ?? []
    const wrong = allow.find((one) => !/^(any|localhost|.+:\d+|\/.+|the program .+)$/.test(one))
    if (wrong !== undefined) throw usageError(`--allow takes HOST:PORT, localhost or any, not "${wrong}"`)
    const base = { accepted: options.accepted, acceptedFile: join(out, ACCEPTED_FILE) }
    // Write failing reports first, so that CI does not read an old report if this run crashes or is killed.
    writeReports(invocation, { ...base, requests: 0, results: [], problems: ['the hunt did not finish'] })
    const hunted = await withProject(
      invocation,
      { command, serve, root: process.cwd(), allow },
      async (session) => {
        const ended = await runHunt(session, progress, options).finally(() => progress.clear())
        return { ...ended, allowCommand: allowCommandOf(invocation, session.project, ended) }
      },
    )
    const { gaps = [] } = hunted
    if (gapReason !== undefined)
      base.accepted = addAccepted(
        out,
        gaps.map(({ id }) => id),
        gapReason,
      )
    const report: HuntReport = { ...base, ...hunted }
    writeReports(invocation, report)
    const summary = summaryLines(report, width)
    if (hasFlag(invocation, 'json')) io.err(`${summary.join('\n')}\n`)
    return {
      exitCode:
        failuresOf(report).length > 0 ? EXIT.problem : isComplete(report) ? EXIT.ok : EXIT.unreachable,
      text: [...findingLines(report, width), ...summary],
      data: {
        requests: report.requests,
        calls: report.calls,
        outsideWrites: report.outsideWrites,
        notSearched: unsearchedOf(report),
        sharingRoutes: sharingRoutesOf(report),
        gaps: gaps.map((gap) => ({ ...gap, accepted: report.accepted.get(gap.id) })),
        conflicts: conflictResultsOf(report).length,
        pairsLeftOut: report.pairsLeftOut,
        runs: hunted.runs,
        searchSeconds: hunted.searchSeconds,
        secondsNeeded: report.secondsNeeded,
        unfinished: report.unfinished,
        suspects: hunted.suspects,
        races: findingsOf(report, 'race').map(dataOf),
        halfDone: findingsOf(report, 'half done').map((one) => ({ request: one.pair[0], ...dataOf(one) })),
        notes: findingsOf(report, 'note').map(dataOf),
        remarks: remarksOf(report),
        accepted: findingsOf(report, 'accepted').map((one) => ({
          ...dataOf(one),
          reason: report.accepted.get(one.id),
        })),
      },
    }
  },
}

/** Returns a finding for the JSON output. Omits `cause`, which is only used internally to group findings. */
function dataOf(finding: HuntFinding): object {
  const { cause: _, alike, ...shown } = finding
  return { ...shown, unconfirmedRoutes: unconfirmedRoutesOf(finding), alike: alike?.map(dataOf) }
}

async function acceptLastGaps(out: string, reason: string): ReturnType<Command['run']> {
  const gaps = new HuntCache(process.cwd()).recallGaps()
  if (gaps === undefined)
    throw usageError('no hunt has finished in this folder: add the command, as in "-- npm test"')
  addAccepted(
    out,
    gaps.map(({ id }) => id),
    reason,
  )
  return {
    exitCode: EXIT.ok,
    text: [
      `accepted ${plural(gaps.length, 'gap')} in ${join(out, ACCEPTED_FILE)}`,
      ...gaps.map((gap) => `  ${pairText(gap)}`),
    ],
    data: { gaps },
  }
}

interface Hunted extends Omit<HuntReport, 'accepted' | 'acceptedFile'> {
  readonly suspects: readonly Suspect[]
  readonly runs: RunCounts
  /** The search time that counts against --seconds. */
  readonly searchSeconds: number
}

async function runHunt(
  { project: given, cache, signal, untilCtrlC }: HuntSession,
  progress: Progress,
  options: Omit<ConfirmOptions, 'signal' | 'known' | 'progress' | 'advance'> & {
    readonly fresh: boolean
    readonly isAllPairs: boolean
    readonly width: number
  },
): Promise<Hunted> {
  const { schedules, remedies, out, fresh, seconds, accepted, width, isAllPairs } = options
  const project = { ...given, progress: progress.say }
  const recording = await untilCtrlC((stop) => recordRun(project, stop))
  signal.throwIfAborted()
  const { calls, outsideWrites } = recording
  const suspects = suspectsOf(calls, project.root)
  progress.showSuspects(suspects, width)
  const names = new ConflictNames(calls)
  const predicted = conflictsOf(calls, names, isAllPairs)
  const leftOut = isAllPairs ? 0 : pairsLeftOut(calls, predicted)
  const all = [...predicted, ...crashSuspects(calls)]
  const settings = [project.command, project.serve, project.allow, schedules, remedies, out, isAllPairs]
  const remembered = fresh ? new Map<Conflict, ConflictResult>() : cache.recallAll(all, settings, accepted)
  const conflicts = all.filter((one) => !remembered.has(one))
  if (conflicts.length > 0)
    progress.say(
      `searching ${plural(conflicts.length, 'conflict')} for up to ${seconds} s, on a clone of the database`,
    )
  const known = [...remembered.values()].flatMap((result) => result?.findings ?? [])
  const confirmation = new Confirmation(
    project,
    recording,
    {
      conflicts,
      names,
      suspects: suspects.flatMap(({ routes }) => routes),
      remembered: [...remembered].flatMap(([{ id }, { hasRun }]) => (hasRun ? id : [])),
    },
    { ...options, signal, known, progress: progress.say, advance: progress.advance },
  )
  await confirmation.run()
  const results = new Map(all.map((one) => [one, remembered.get(one) ?? confirmation.resultOf(one)]))
  const problems = problemsOf(recording, project.serve !== undefined)
  if (predicted.length + leftOut + problems.length === 0 && !hasSeenWriters(recording))
    problems.push('the tests wrote to the database, but there was nothing to search for races')
  const gaps = gapsOf(results)
  cache.remember(results, settings, gaps)
  const { progress: reached, runs, unfinished, secondsToFinish } = confirmation
  return {
    gaps,
    pairsLeftOut: leftOut,
    suspects,
    runs,
    searchSeconds: Math.round(reached.seconds),
    secondsNeeded:
      reached.left > 0 && !signal.aborted ? secondsNeeded(reached, all.length, secondsToFinish) : undefined,
    unfinished,
    requests: calls.length,
    calls: coverageOf(calls, results),
    outsideWrites,
    problems,
    results: [...results].map(([conflict, result]) => ({
      ...result,
      pair: conflict.pair,
      routes: conflict.routes,
      searchedRoutes: (result.searched ?? [])
        .flatMap((at) => conflict.examples[at] ?? [])
        .map(({ name }) => name),
      isRemembered: remembered.has(conflict),
    })),
  }
}

/**
 * True if the recording appears to contain the application's writes. If it does not, finding no possible race may only
 * mean that the tests bypass the routes. Either of these is enough:
 * - Some call both reads and writes.
 * - Every call that writes has just one statement, and no table was written only outside the calls.
 */
function hasSeenWriters({ calls, outsideWrites }: HuntRecording): boolean {
  const writers = calls.filter(({ commits }) => commits > 0)
  if (writers.some((call) => usesOf(call).some(({ writes }) => !writes))) return true
  const written = writers.flatMap((call) =>
    usesOf(call).flatMap(({ table, writes }) => (writes ? table : [])),
  )
  return (
    writers.every((call) => new Set(usesOf(call).map(({ step }) => step)).size === 1) &&
    outsideWrites.every((table) => written.includes(table))
  )
}

function problemsOf(
  { calls, exitCode, otherDrivers, hasConnected }: HuntRecording,
  hasServer: boolean,
): string[] {
  const problems = otherDrivers.map(
    (name) => `the application uses ${name}, whose statements are not recorded: hunt needs PostgreSQL`,
  )
  for (const name of new Set(calls.flatMap((call) => (call.obstacles.has(TOO_LONG) ? call.name : []))))
    problems.push(`${name} ${TOO_LONG}, and the rest was not recorded`)
  if (exitCode !== 0 && exitCode !== undefined)
    problems.push(
      `the command exited with ${exitCode === null ? 'a signal' : `status ${exitCode}`}, so the recording may be incomplete`,
    )
  if (!hasConnected)
    problems.push(
      'no connection to PostgreSQL reached the proxy: if the application has no database here, ' +
        'pass --store postgres://… or --store temporary',
    )
  if (calls.length === 0)
    problems.push(
      hasServer
        ? 'no request was recorded: send requests to $APP_URL, or call a Django, Flask or FastAPI application in the tests'
        : 'no request was recorded: call a Node, Django, Flask, ' +
            'FastAPI or Rails application in the command, use --serve, or wrap calls in hunt.operation',
    )
  else if (!calls.some(({ statements, status }) => statements.length > 0 && status < 400))
    problems.push('no successful request sent a statement through the proxy')
  return problems
}
