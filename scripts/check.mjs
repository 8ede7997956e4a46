/** Runs every check, even if an earlier one failed, and prints how long each took. */
import { run } from './tool.mjs'

const checks = [
  ['format and lint', 'biome', ['check', '--error-on-warnings']],
  ['types', 'tsc', ['--noEmit', '-p', 'tsconfig.json']],
  ['types of the browser app', 'tsc', ['-p', 'src/studio/app']],
  ['import directions', process.execPath, ['scripts/check-imports.mjs']],
  ['exported names', process.execPath, ['scripts/check-names.mjs']],
  ['build', process.execPath, ['scripts/build.mjs']],
  ['errors page', process.execPath, ['scripts/errors-page.mjs', '--check']],
  ['exports', process.execPath, ['scripts/check-exports.mjs']],
  ['documentation', process.execPath, ['scripts/check-docs.mjs']],
]

let failed = false
for (const [name, command, args] of checks) {
  const startMs = performance.now()
  const passed = run(command, args) === 0
  const seconds = ((performance.now() - startMs) / 1000).toFixed(1)
  console.log(`${passed ? 'ok    ' : 'FAILED'} ${name} (${seconds} s)`)
  failed ||= !passed
}
process.exit(failed ? 1 : 0)
