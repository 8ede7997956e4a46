import { execFileSync, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { copyFileSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import type { Bench } from '../lib/bench.ts'
import { atMost, type Sample, toRows } from '../lib/report.ts'
import { withDatabase } from '../lib/server.ts'
import { CASES, type RecallCase } from './cases.ts'

interface Race {
  readonly difference: string
  readonly steps: readonly { readonly action?: string }[]
}

const pathOf = (file: string): string => fileURLToPath(new URL(file, import.meta.url))
const TESTS = { npm: 'better-auth.mjs', pypi: 'django_packages.py' }

/**
 * Hunts released packages before and after a published fix. Counts the races that are found before it, and the
 * findings that remain after it. Each case runs once. Set PYTHON to Python 3.12 or older, because of Django 2.
 */
export const bench: Bench = {
  async run({ serverUrl, only, progress }) {
    const samples: Sample[] = []
    for (const one of CASES.filter(({ name }) => name.includes(only ?? ''))) {
      progress(`${one.name}: ${one.fix}`)
      const before = await withDatabase(serverUrl, (url) => hunt(one, 'before', url, progress))
      const after = await withDatabase(serverUrl, (url) => hunt(one, 'after', url, progress))
      const isPublished = ({ steps }: Race) =>
        steps.some(({ action }) => action?.startsWith(`writes ${one.table}`))
      const isFound = before?.some(isPublished)
      const counts = {
        found: isFound ? 1 : 0,
        missed: isFound ? 0 : 1,
        'false findings': after?.filter((race) => !(one.survives && isPublished(race))).length ?? 0,
        'runs without a verdict': [before, after].filter((races) => races === undefined).length,
      }
      for (const [metric, value] of Object.entries(counts))
        samples.push({ metric, system: one.name, unit: 'count', value })
    }
    const total = (metric: string): number =>
      samples.reduce((sum, one) => sum + (one.metric === metric ? one.value : 0), 0)
    return {
      bench: 'hunt-recall',
      rows: toRows(samples),
      targets: [
        atMost('hunt-recall.missed', total('missed'), 0),
        atMost('hunt-recall.falseFindings', total('false findings'), 0),
        atMost('hunt-recall.withoutVerdict', total('runs without a verdict'), 0),
      ],
    }
  },
}

/** Returns the races, or undefined if the hunt has no verdict. */
async function hunt(
  one: RecallCase,
  release: 'before' | 'after',
  url: string,
  progress: (text: string) => void,
): Promise<Race[] | undefined> {
  const { name, registry } = one
  const cwd = installed(registry, one[release])
  copyFileSync(pathOf(TESTS[registry]), join(cwd, TESTS[registry]))
  const options = ['--json', '--fresh', '--no-remedies', '--html', `${name}.html`, '--store', url]
  const command = [registry === 'npm' ? process.execPath : 'venv/bin/python', TESTS[registry], name]
  const cli = pathOf('../../dist/cli/main.js')
  const child = spawn(process.execPath, [cli, 'hunt', ...options, '--', ...command], { cwd })
  const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  const races: Race[] | undefined = code === 0 || code === 1 ? JSON.parse(out).races : undefined
  progress(
    `  ${release}: ${races === undefined ? err : races.map(({ difference }) => difference).join('\n    ') || 'no race'}`,
  )
  return races
}

/** Returns a folder with these packages. It is kept for the next run, and gets the HTML reports. */
function installed(registry: RecallCase['registry'], packages: readonly string[]): string {
  const hash = createHash('sha256').update(packages.join()).digest('hex').slice(0, 12)
  const cwd = pathOf(`../../.cache/hunt-recall/${hash}`)
  const stamp = join(cwd, 'installed.txt')
  if (existsSync(stamp)) return cwd
  const run = (program: string, ...args: string[]) =>
    execFileSync(program, args, { cwd, stdio: ['ignore', 2, 2] })
  mkdirSync(cwd, { recursive: true })
  if (registry === 'npm') {
    writeFileSync(join(cwd, 'package.json'), '{}')
    run('npm', 'install', '--ignore-scripts', '--legacy-peer-deps', '--no-audit', '--no-fund', ...packages)
  } else {
    run(process.env.PYTHON ?? 'python3', '-m', 'venv', 'venv')
    run('venv/bin/python', '-m', 'pip', 'install', '--quiet', '--no-compile', ...packages)
  }
  writeFileSync(stamp, packages.join('\n'))
  return cwd
}
