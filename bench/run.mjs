// Installs the benchmark dependencies if needed, builds Holdfast, and runs a benchmark.
import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

if (process.argv[2] === 'plots') {
  await import('./plots.mjs')
  process.exit()
}

const here = fileURLToPath(new URL('.', import.meta.url))
const quiet = ['ignore', process.stderr, process.stderr]

const changedAt = (file) => statSync(`${here}${file}`, { throwIfNoEntry: false })?.mtimeMs ?? 0
if (changedAt('node_modules/.package-lock.json') < changedAt('package-lock.json'))
  run('npm', ['ci', '--no-fund', '--no-audit'], here, quiet)
run('npm', ['run', '--silent', 'build', '--', '--if-stale'], `${here}..`, quiet)
if (process.argv[2] === 'types') run('npx', ['tsc', '-p', 'bench'], `${here}..`, 'inherit')
else run(process.execPath, [`${here}main.ts`, ...process.argv.slice(2)], process.cwd(), 'inherit')

function run(command, args, cwd, stdio) {
  const { status, error } = spawnSync(command, args, { cwd, stdio })
  if (error) throw error
  if (status !== 0) process.exit(status ?? 1)
}
