/**
 * `node scripts/coverage.mjs [arguments of Vitest]` runs the projects `quick` and `long`, and reports which
 * lines of both packages have run. It prints a table, and writes .cache/coverage/lcov.info.
 *
 * Vitest measures its own workers. The processes that tests start write V8's counters when they exit, and c8
 * maps those to the sources. A process that is killed writes nothing.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildIfStale, root, run, runOrExit } from './tool.mjs'

const PROJECTS = ['quick', 'long']
const SOURCES = '{src,devtools/src}/**/*.ts'
const place = (...path) => join(root, '.cache/coverage', ...path)
/** Has `FILE:LINE` for each line that a child process has run. */
const ranInChildren = new Set()
/** Maps each file to its lines of code, and each line to whether a worker of Vitest has run it. */
const ranInWorkers = new Map()
let hasFailed = false

buildIfStale()
// The tools ship without source maps, which c8 needs. Deleting the stamp makes the next command build again.
rmSync(join(root, 'out/tools-inputs.txt'))
runOrExit('tsc', ['-p', 'devtools/tsconfig.build.json', '--sourceMap', '--noCheck'])
rmSync(place(), { recursive: true, force: true })
mkdirSync(place('raw'), { recursive: true })
// Thousands of processes write megabytes each, so their files cannot wait for the end of the run.
const timer = setInterval(() => collectChildren(Date.now() - 5_000), 60_000)
// Each project starts and stops its own servers, so they cannot share one run.
for (const project of PROJECTS) await test(project)
clearInterval(timer)
collectChildren(Number.POSITIVE_INFINITY)
report()
process.exitCode = hasFailed ? 1 : 0

async function test(project) {
  const tests = spawn(
    process.execPath,
    [
      'node_modules/vitest/vitest.mjs',
      'run',
      `--project=${project}`,
      '--passWithNoTests',
      ...process.argv.slice(2),
      '--coverage.enabled',
      '--coverage.reportOnFailure',
      '--coverage.reporter=lcovonly',
      `--coverage.include=${SOURCES}`,
      '--coverage.exclude=**/studio/app/**',
      `--coverage.reportsDirectory=${place(project)}`,
    ],
    { cwd: root, env: { ...process.env, HOLDFAST_TEST_COVERAGE: place('raw') }, stdio: 'inherit' },
  )
  const [status] = await once(tests, 'exit')
  hasFailed ||= status !== 0
  for (const { file, lines } of readLcov(project)) {
    if (!ranInWorkers.has(file)) ranInWorkers.set(file, new Map())
    const known = ranInWorkers.get(file)
    for (const { line, hasRun } of lines) known.set(line, hasRun || known.get(line) === true)
  }
}

/** Reads and deletes the files of the processes that have exited before `beforeMs`. */
function collectChildren(beforeMs) {
  const names = readdirSync(place('raw')).filter((name) => statSync(place('raw', name)).mtimeMs < beforeMs)
  if (names.length === 0) return
  mkdirSync(place('batch'))
  for (const name of names) renameSync(place('raw', name), place('batch', name))
  const folders = [`--temp-directory=${place('batch')}`, `--reports-dir=${place('batch')}`]
  const files = [`--include=${SOURCES}`, '--include={dist,devtools/dist}/**/*.js']
  if (run('c8', ['report', '--reporter=lcovonly', '--merge-async', ...folders, ...files]) === 0) {
    for (const { file, lines } of readLcov('batch'))
      for (const { line, hasRun } of lines) if (hasRun) ranInChildren.add(`${file}:${line}`)
  } else hasFailed = true
  rmSync(place('batch'), { recursive: true })
}

/** Counts only the lines that Vitest lists, because c8 also lists comments and types. */
function report() {
  const folders = {}
  const lcov = []
  for (const [file, lines] of ranInWorkers) {
    const folder = /^(devtools\/)?src(\/[^/]+(?=\/))?/.exec(file)[0]
    lcov.push(`SF:${file}`)
    for (const [line, hasRun] of lines) {
      const isCovered = hasRun || ranInChildren.has(`${file}:${line}`)
      folders[folder] ??= { lines: 0, covered: 0, 'only in child processes': 0 }
      folders[folder].lines += 1
      folders[folder].covered += Number(isCovered)
      folders[folder]['only in child processes'] += Number(isCovered && !hasRun)
      lcov.push(`DA:${line},${Number(isCovered)}`)
    }
    lcov.push('end_of_record')
  }
  for (const row of Object.values(folders)) row.percent = Math.floor((100 * row.covered) / row.lines)
  console.table(folders)
  writeFileSync(place('lcov.info'), `${lcov.join('\n')}\n`)
}

function readLcov(folder) {
  const [, ...records] = readFileSync(place(folder, 'lcov.info'), 'utf8').split(/^SF:/m)
  return records.map((record) => ({
    file: record.slice(0, record.indexOf('\n')),
    lines: [...record.matchAll(/^DA:(\d+),(\d+)/gm)].map(([, line, count]) => ({
      line,
      hasRun: count !== '0',
    })),
  }))
}
