/** @module-tag slow */
import { spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { until } from '#support/wait'

const VITEST = 'node_modules/vitest/vitest.mjs'

it.runIf(process.platform === 'linux').each([
  ['SIGKILL', { INTERRUPTED_BROKERS: 'yes' }],
  ['SIGTERM', {}],
  ['SIGINT', {}],
] as const)(
  'a test run that is interrupted by %s leaves no process and no file behind',
  async (signal, env) => {
    using folder = tempFolder()
    const report = folder.file('report.json')
    const run = spawn(process.execPath, [VITEST, 'run', '--project', 'endless'], {
      env: { ...process.env, HOLDFAST_TEST_POSTGRES_URL: undefined, INTERRUPTED_REPORT: report, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    onTestFinished(() => void run.kill('SIGKILL'))
    let output = ''
    for (const stream of [run.stdout, run.stderr]) stream.on('data', (text) => (output += String(text)))
    const ended = new Promise((resolve) => run.once('exit', resolve))

    await expect
      .poll(() => existsSync(report) || `ended by ${run.signalCode ?? run.exitCode}, with output: ${output}`)
      .toBe(true)
    const started = JSON.parse(readFileSync(report, 'utf8')) as Started
    const all = [...started.pids, ...started.groups.map((group) => -group)]
    expect(all.filter(isAlive)).toEqual(all)

    run.kill(signal)
    await ended
    await until(() => !all.some(isAlive), { what: 'all processes of the run to end' })
    await until(() => !existsSync(started.folder), { what: 'its folder to be removed' })
  },
)

/** The report that endless.ts writes. */
interface Started {
  readonly folder: string
  readonly pids: readonly number[]
  readonly groups: readonly number[]
}

/** Returns whether the process exists. A negative `pid` refers to a process group. */
function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch {
    return false
  }
}
