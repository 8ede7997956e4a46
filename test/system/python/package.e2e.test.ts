import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { packageFolder, python, runPython } from './python.ts'

const testFiles = readdirSync(join(packageFolder, 'tests')).filter((name) => name.startsWith('test_'))

// Each file is a test of its own, because on a slow machine all of them together would reach the timeout of a test.
it.concurrent.for(testFiles)('passes pytest in %s', async (file, { expect }) => {
  expect(await runPython('-m', 'pytest', '--quiet', '--tb=short', `tests/${file}`)).not.toContain('skipped')
})

it.each(['mypy', 'ruff check', 'ruff format --check'])('passes %s', async (command) => {
  await runPython('-m', ...command.split(' '))
})

it('passes pyright on the code of a user', async () => {
  await runPython('-m', 'pyright', '--pythonpath', python)
})

it('builds a typed wheel that imports with the standard library alone', async () => {
  using folder = tempFolder('wheel')
  await runPython('-m', 'hatchling', 'build', '--target', 'wheel', '--directory', folder.path)
  const [name = ''] = readdirSync(folder.path)
  expect(name).toMatch(/^holdfast_client-.*-py3-none-any\.whl$/)
  expect(await runPython('-m', 'zipfile', '--list', folder.file(name))).toContain('/holdfast.thrift')
  expect(await runPython('-m', 'zipfile', '--list', folder.file(name))).toContain('holdfast_client/py.typed')
  expect(await runPython('-m', 'zipfile', '--list', folder.file(name))).toContain('/tables.json')
  expect(await runPython('-m', 'zipfile', '--list', folder.file(name))).toContain('/errors.json')
  const code =
    'import sys; sys.path.append(sys.argv[1]); from holdfast_client import publish, Service, aio, testing'
  await runPython('-I', '-S', '-c', code, folder.file(name))
})

it.each(['ruff check', 'ruff format --check'])('passes %s in the example', async (command) => {
  await runPython('-m', ...command.split(' '), '../../examples/thriftpy')
})
