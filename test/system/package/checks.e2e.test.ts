/** A check that looks in the wrong place finds nothing, and passes. These tests run the checks in a copy with a planted fault. */
import { spawnSync } from 'node:child_process'
import { appendFileSync, cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { type TempFolder, tempFolder } from '#support/files'

function copyOfSources(): TempFolder {
  const copy = tempFolder('checks')
  for (const path of ['src', 'devtools/src', 'scripts', 'tsconfig.json'])
    cpSync(join(root, path), copy.file(path), { recursive: true })
  for (const folder of ['test', 'devtools/test', 'devtools/example', 'bench', 'docs']) {
    mkdirSync(copy.file(folder))
    writeFileSync(copy.file(`${folder}/README.md`), '')
  }
  return copy
}

const check = (copy: TempFolder, name: string) =>
  spawnSync(process.execPath, [`scripts/check-${name}.mjs`], { cwd: copy.path, encoding: 'utf8' })

it.each([
  ['imports', 'src/core/error-record.ts', "import '../cli/command.ts'", 'core must not import cli'],
  ['imports', 'src/index.ts', "import 'holdfast-devtools'", 'must not import the tools'],
  ['imports', 'src/core/error-record.ts', "import 'pg'", 'only cli may import this package'],
  ['imports', 'devtools/src/ports.ts', "import './hunt/index.ts'", 'ports.ts must not import hunt'],
  ['side-effects', 'src/index.ts', 'setTimeout(() => {})', 'timers and back-off belong to'],
  ['side-effects', 'devtools/src/ports.ts', 'console.log()', 'only cli may use the console'],
])('the check of %s rejects a line in %s: %s', (name, file, line, reason) => {
  using copy = copyOfSources()
  expect(check(copy, name)).toMatchObject({ status: 0, stderr: '' })
  appendFileSync(copy.file(file), `${line}\n`)
  expect(check(copy, name)).toMatchObject({ status: 1, stderr: expect.stringContaining(reason) })
})

it.each(['imports', 'side-effects'])('the check of %s fails if it finds no sources', (name) => {
  using copy = copyOfSources()
  rmSync(copy.file('src'), { recursive: true })
  mkdirSync(copy.file('src'))
  expect(check(copy, name)).toMatchObject({ status: 1, stderr: expect.stringContaining('src has no files') })
})
