/**
 * Installs the drivers for clients/python in a virtual environment. Set PYTHON to choose the interpreter. The
 * tests read the virtual environment's interpreter from HOLDFAST_TEST_PYTHON.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '#support/checkout'

export default function setup(): void {
  const base = process.env.PYTHON ?? 'python3'
  const venv = join(root, '.cache', 'python')
  const python = join(venv, process.platform === 'win32' ? 'Scripts' : 'bin', 'python')
  const requirements = join(root, 'clients/python/requirements-test.txt')

  const version = execFileSync(base, ['--version'], { encoding: 'utf8' }).trim()
  const minor = Number(/^Python 3\.(\d+)/.exec(version)?.[1] ?? 0)
  if (minor < 14) throw new Error(`${base} is ${version || 'too old'}; set PYTHON to Python 3.14 or later`)

  const stamp = join(venv, 'installed.txt')
  const wanted = `${base}\n${version}\n${readFileSync(requirements, 'utf8')}`
  if (!existsSync(stamp) || readFileSync(stamp, 'utf8') !== wanted) {
    const install = ['-m', 'pip', 'install', '--quiet', '--no-compile', '--requirement', requirements]
    execFileSync(base, ['-m', 'venv', '--clear', venv], { stdio: 'inherit' })
    execFileSync(python, install, { stdio: 'inherit' })
    // The requirements allow newer releases. If a test fails after a new one, the log must show which releases it had.
    const releases = execFileSync(python, ['-m', 'pip', 'freeze'], { encoding: 'utf8' })
    console.log(`Python libraries: ${releases.trim().split(/\s+/).join(' ')}`)
    writeFileSync(stamp, wanted)
  }

  process.env.HOLDFAST_TEST_PYTHON = python
  process.env.PYRIGHT_PYTHON_IGNORE_WARNINGS = '1' // skips the search for a newer version
  process.env.PYTHONPATH = join(root, 'clients/python/src')
}
