/**
 * Runs test/python, which checks the package in clients/python. Passes its arguments to Vitest. Set PYTHON to
 * choose the interpreter. The tests read the virtual environment's interpreter from HOLDFAST_TEST_PYTHON.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root, run } from './tool.mjs'

const base = process.env.PYTHON ?? 'python3'
const venv = join(root, '.cache', 'python')
const python = join(venv, process.platform === 'win32' ? 'Scripts' : 'bin', 'python')
const requirements = join(root, 'clients/python/requirements-test.txt')

const stamp = join(venv, 'installed.txt')
const wanted = `${base}\n${readFileSync(requirements, 'utf8')}`
if (!existsSync(stamp) || readFileSync(stamp, 'utf8') !== wanted) {
  runOrExit(base, ['-m', 'venv', '--clear', venv])
  runOrExit(python, ['-m', 'pip', 'install', '--quiet', '--no-compile', '--requirement', requirements])
  writeFileSync(stamp, wanted)
}

process.env.HOLDFAST_TEST_PYTHON = python
process.env.PYTHONPATH = join(root, 'clients/python/src')
runOrExit(process.execPath, ['scripts/build.mjs'])
runOrExit('vitest', ['run', '--config', 'test/python/vitest.config.ts', ...process.argv.slice(2)])

function runOrExit(command, args) {
  const status = run(command, args)
  if (status !== 0) process.exit(status)
}
