import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { readServeConfig } from '../../../src/cli/serve/read-config.ts'

const token = 'a token for the tests'

/** Only reads the configuration, so nothing connects to these addresses. */
function read(stock: object) {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-serve-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'holdfast.json')
  writeFileSync(path, JSON.stringify({ store: 'sqlite:unused.db', services: { stock } }))
  return readServeConfig(path, {})
}

it.each([
  'http://stock.invalid/holdfast',
  'thrift://stock.invalid:9091',
  'http://127.0.0.1.invalid',
  'http://localhost.invalid',
  'http://[2001:db8::1]',
])('sends a token to %s only with allowPlaintext', (url) => {
  expect(() => read({ url, token })).toThrow(/service "stock".*allowPlaintext/s)
  expect(read({ url, token, allowPlaintext: true }).services).toHaveLength(1)
  expect(read({ url }).services).toHaveLength(1)
})

it.each([
  'https://stock.invalid',
  'thrifts://stock.invalid:9091',
  'http://localhost:8000',
  'http://127.0.0.2:8000',
  'thrift://127.0.0.1:9091?transport=framed',
  'thrift://LOCALHOST:9091',
  'thrift://[::1]:9091',
])('accepts a token for %s', (url) => {
  expect(read({ url, token }).services).toHaveLength(1)
})
