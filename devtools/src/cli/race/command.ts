import { basename } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import {
  type Command,
  describeCommandError,
  EXIT,
  hasFlag,
  type Invocation,
  type OptionSpec,
  STORE_OPTIONS,
  splitLines,
  textValue,
  usageError,
  wholeNumber,
} from 'holdfast/internal/cli'
import { isRecordedRace } from '../../hunt/search/findings/race-file.ts'
import { decodeSchedule, explore, type Race, type RaceOptions, raceHtml } from '../../race/index.ts'
import { exitIfEventLoopBlocks } from '../../race/scheduler/watchdog.ts'
import { guardDatabases } from '../database/guard-database.ts'
import { prepareDatabase, TEMPORARY } from '../database/race-database.ts'
import { findRacePool, type RacePool } from '../database/race-pool.ts'
import { formatSearchFailure, withExitGuard } from '../exit-guard.ts'
import { searchRecorded } from '../hunt/search-recorded.ts'
import { writePage } from '../write-page.ts'
import {
  annotations,
  isFailure,
  junit,
  type RaceFileResult,
  renderRaceResults,
  type SearchFailure,
} from './format-results.ts'
import { loadRaces } from './load-races.ts'
import { raceFiles } from './race-files.ts'

export const raceCommand: Command = {
  name: 'race',
  summary: 'run your functions in every interleaving, and show the one that fails',
  description: [
    'The default export of FILE is a `defineRace(…)` from holdfast-devtools, or an array of races. ' +
      'For a folder, its *.race.ts files are used.',
    'Use a separate database, because a search changes and deletes rows. If the database has rows, name it with --store. If --store, the',
    'environment (DATABASE_URL, PGHOST, …) and FILE do not name a database, ' +
      'a temporary server is started.',
  ].join('\n'),
  exitCodes:
    'Exit codes: 0 no race found. 1 a race was found. 2 a search failed or has no verdict. 64 usage.',
  positionals: ['FILE...?'],
  options: {
    only: { type: 'string', value: 'NAME', summary: 'search this race only' },
    seed: { type: 'string', value: 'N', summary: 'the seed for random schedules; default 1' },
    schedules: { type: 'string', value: 'N', summary: 'the maximum number of schedules; default 1000' },
    seconds: { type: 'string', value: 'N', summary: 'the timeout for each search; default 60' },
    'spin-seconds': {
      type: 'string',
      value: 'N',
      summary: 'exit if a task blocks the event loop for this many seconds; default 30',
    },
    replay: { type: 'string', value: 'SCHEDULE', summary: 'run only this schedule, copied from a report' },
    'skip-equivalent': {
      type: 'boolean',
      summary: 'skip schedules that differ only in the order of independent statements',
    },
    'no-remedies': { type: 'boolean', summary: 'suggest fixes without testing them' },
    full: { type: 'boolean', summary: 'print every step, value and finding' },
    html: { type: 'string', value: 'OUT', summary: 'write the reports as one HTML page' },
    junit: { type: 'string', value: 'OUT', summary: 'write the results as JUnit XML' },
    store: {
      ...STORE_OPTIONS.store,
      summary: `the database, postgres://… or ${TEMPORARY}; default: from the environment, or else ${TEMPORARY}`,
    } as OptionSpec,
  },
  examples: [
    { line: 'holdfast race withdraw.race.ts', does: 'search' },
    { line: 'holdfast race test/races --junit races.xml', does: 'run all race files in a folder' },
    { line: 'holdfast race withdraw.race.ts --replay r1:ab2a', does: 'replay a schedule from a report' },
  ],

  async run(invocation) {
    if (invocation.positionals.length === 0) throw usageError('FILE is missing: run "holdfast race --help"')
    const files = raceFiles(invocation.positionals)
    exitIfEventLoopBlocks((error) => formatSearchFailure(error, invocation))
    const { searched, databases } = await withExitGuard(invocation, () => searchAll(files, invocation))
    const reports = searched.flatMap((one) => ('report' in one ? one.report : []))
    const failures = searched.filter(isFailure)
    // If the only result is an error, throw it instead of printing a report.
    if (searched.length === 1 && failures.length === 1) throw failures[0]?.cause
    const halfDone = searched
      .flatMap((one) => ('finding' in one ? (one.finding ?? []) : []))
      .map((one) => ({ request: one.pair[0], ...one }))
    const found = halfDone.length > 0 || reports.some(({ finding }) => finding !== undefined)
    const isClean = !found && failures.length === 0 && reports.every(({ ok }) => ok)
    const written = writeOutputs(invocation, searched)
    if (invocation.io.env.GITHUB_ACTIONS === 'true') invocation.io.err(annotations(searched))
    const several = textValue(invocation, 'only') !== undefined || searched.length > 1
    return {
      exitCode: found ? EXIT.problem : isClean ? EXIT.ok : EXIT.unreachable,
      text: [
        ...splitLines(renderRaceResults(searched, { full: hasFlag(invocation, 'full'), several })),
        ...databases.flatMap((name) => ['', `database: ${name}`]),
        ...written.flatMap((path) => ['', `written to ${path}`]),
      ],
      data: {
        ok: isClean,
        races: reports,
        ...(halfDone.length > 0 && { halfDone }),
        failures: failures.map(({ cause, ...failure }) => failure),
        databases,
      },
    }
  },
}

/** Writes the files for --html and --junit, and returns their paths. */
function writeOutputs(invocation: Invocation, searched: readonly RaceFileResult[]): string[] {
  const html = textValue(invocation, 'html')
  const xml = textValue(invocation, 'junit')
  const reports = searched.flatMap((one) => ('report' in one ? one.report : []))
  const title = invocation.positionals.map((path) => basename(path)).join(', ')
  if (html !== undefined) writePage(html, raceHtml(reports, { title }))
  if (xml !== undefined) writePage(xml, junit(searched))
  return [html, xml].flatMap((path) => path ?? [])
}

/** How long to wait for the pools to close their connections. */
const END_MS = 1_000

/**
 * Closes the pools. Any client that is still open after `END_MS` is closed by force, because `pool.end()`
 * would wait forever for a leaked client.
 */
async function endPools(pools: readonly RacePool[]): Promise<void> {
  const waitBriefly = (ends: readonly unknown[]) => Promise.race([Promise.allSettled(ends), delay(END_MS)])
  await waitBriefly(pools.map((pool) => pool.end()))
  await waitBriefly(pools.flatMap((pool) => pool._clients ?? []).map((client) => client.end()))
}

function raceOptionsFromFlags(invocation: Invocation): RaceOptions {
  const options: Record<string, number | string | boolean> = {
    remedies: !hasFlag(invocation, 'no-remedies'),
    // Without --skip-equivalent, the setting in the race test's own definition applies.
    ...(hasFlag(invocation, 'skip-equivalent') && { skipEquivalent: true }),
  }
  for (const name of ['seed', 'schedules', 'seconds']) {
    const value = wholeNumber(invocation, name, { min: 0, max: 999_999_999 })
    if (value !== undefined) options[name] = value
  }
  const spin = wholeNumber(invocation, 'spin-seconds', { min: 1, max: 86_400 })
  if (spin !== undefined) options.spinTimeoutMs = spin * 1_000
  const replay = textValue(invocation, 'replay')
  return replay === undefined ? options : { ...options, replay }
}

/**
 * Runs the race tests in all files. Files generated by `holdfast hunt` run first, each with two
 * copies of the application.
 */
async function searchAll(files: readonly string[], invocation: Invocation): ReturnType<typeof searchFiles> {
  const recorded = files.filter(isRecordedRace)
  if (recorded.length === 0) return searchFiles(files, invocation)
  const options = raceOptionsFromFlags(invocation)
  const only = textValue(invocation, 'only')
  const searched: RaceFileResult[] = []
  const databases: string[] = []
  for (const file of recorded) {
    try {
      const result = await searchRecorded(file, options, invocation)
      if (result === undefined) continue
      searched.push(result)
    } catch (error) {
      if (describeCommandError(error).code === 'INTERRUPTED') throw error
      searched.push(toSearchFailure(file, undefined, error))
    }
  }
  const others = files.filter((file) => !recorded.includes(file))
  if (others.length > 0 && (only === undefined || searched.length === 0)) {
    const result = await searchFiles(others, invocation)
    searched.push(...result.searched)
    databases.push(...result.databases)
  }
  if (searched.length === 0) throw usageError(`no race is named "${only}"`)
  return { searched, databases: [...new Set(databases)] }
}

interface LoadedRace {
  readonly file: string
  readonly race: Race
}

/**
 * Prepares the database, loads the files, runs each race test, and closes the pools. If one test fails with
 * an error, the remaining tests still run.
 */
async function searchFiles(
  files: readonly string[],
  invocation: Invocation,
): Promise<{ readonly searched: readonly RaceFileResult[]; readonly databases: readonly string[] }> {
  const options = raceOptionsFromFlags(invocation)
  const database = await prepareDatabase(invocation)
  const failures: SearchFailure[] = []
  const loaded: LoadedRace[] = []
  try {
    for (const file of files) {
      try {
        const races = await loadRaces(file, options.spinTimeoutMs)
        loaded.push(...races.map((race) => ({ file, race })))
      } catch (error) {
        failures.push(toSearchFailure(file, undefined, database.explain(error)))
      }
    }
    const chosen = chooseRaces(loaded, failures, invocation)
    try {
      const races = chosen.map(({ race }) => race)
      await database.ready(races)
      const guarded = await guardDatabases(races, invocation, database.temporaryUrl)
      const searched: RaceFileResult[] = [...failures]
      for (const { file, race } of chosen) {
        try {
          searched.push({ file, report: await explore(race, options) })
        } catch (error) {
          searched.push(toSearchFailure(file, race.name, error))
        }
      }
      for (const one of guarded) await one.clear()
      return { searched, databases: guarded.map(({ name }) => name) }
    } finally {
      // Close the pools that the test files opened, because they would keep the process running.
      await endPools(loaded.flatMap(({ race }) => findRacePool(race) ?? []))
    }
  } finally {
    await database.stop()
  }
}

/**
 * Returns the race tests that --only and --replay select.
 * @throws CliError if the selection is empty or ambiguous
 */
function chooseRaces(
  loaded: readonly LoadedRace[],
  failures: readonly SearchFailure[],
  invocation: Invocation,
): readonly LoadedRace[] {
  const only = textValue(invocation, 'only')
  const replay = textValue(invocation, 'replay')
  const named = loaded.filter(({ race }) => only === undefined || race.name === only)
  if (only !== undefined && named.length === 0) {
    if (failures.length > 0) throw failures[0]?.cause
    const names = loaded.map(({ race }) => `"${race.name}"`).join(', ')
    throw usageError(`no race is named "${only}": choose ${names}`)
  }
  if (replay === undefined) return named
  const [first, ...others] = named
  if (others.length > 0) throw usageError('--replay needs a single race: select it with --only NAME')
  if (first !== undefined) decodeSchedule(replay, Object.keys(first.race.definition.tasks).length)
  return named
}

function toSearchFailure(file: string, race: string | undefined, cause: unknown): SearchFailure {
  const { code, message } = describeCommandError(cause)
  return { file, race, code, message, cause }
}
