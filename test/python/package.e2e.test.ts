import { readdirSync } from 'node:fs'
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { python, runPython } from './python.ts'

it.each([
  ['pytest', '--ignore=tests/test_contract.py'],
  ['the contract of the libraries', 'tests/test_contract.py'],
])('passes %s', async (_, selection) => {
  expect(await runPython('-m', 'pytest', '--quiet', '--tb=short', selection)).not.toContain('skipped')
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
