/** Editors on Windows can begin a text file with a byte-order mark. */
import { writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { secretsInFiles } from '../../src/hunt/record/secrets.ts'
import { readAccepted } from '../../src/hunt/search/findings/accepted.ts'

it('reads accepted.json', () => {
  using folder = tempFolder('accepted')
  writeFileSync(folder.file('accepted.json'), '\uFEFF{ "a1": "only a counter" }\r\n')
  expect([...readAccepted(folder.path)]).toEqual([['a1', 'only a counter']])
})

it('finds a secret in the first line of .env', () => {
  using folder = tempFolder('secrets')
  writeFileSync(folder.file('.env'), '\uFEFFAPI_TOKEN=not-for-reports\r\n')
  expect(secretsInFiles(folder.path)).toEqual([['API_TOKEN', 'not-for-reports']])
})
