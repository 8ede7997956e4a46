/** Errors, log lines, the help of commands, and pages must not name a function that users cannot call. */
import { readdirSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'

const ROOT = fileURLToPath(new URL('../../../', import.meta.url))

/** Private functions, and functions that no longer exist. */
const FUNCTIONS =
  `acquireLease backgroundGroup createInbox createOutbox createParticipant createStore leasedInstance
  listLeases nextStamp permutedIds pruneEffects recordEffect recordEffects releaseLease sagaRunner storeCounter
  storeEffectResult storeLocks storeQueue`.split(/\s+/)
const PRIVATE = new RegExp(
  [
    `\\b(${FUNCTIONS.join('|')})\\b`,
    // A method of a private object. Names of failpoints have a third part.
    '(?<![\\w./-])(outbox|inbox|store|election)\\.(?!(db|ts|mjs|md|retentionMs)\\b)[a-z]\\w*\\b(?![.-]\\w)',
    '\\breplica\\.(start|receive)\\b',
    '\\btwoPhase\\.(takeOver\\b|recovery\\()',
  ].join('|'),
  'g',
)

function filesIn(folder: string, extension: RegExp): string[] {
  return readdirSync(ROOT + folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => extension.test(file))
    .map((file) => `${folder}/${file}`)
}

/** Returns the text of the string literals on one line of source code. */
function literalsOf(line: string): string {
  if (/^\s*(\/?\*|\/\/)/.test(line)) return ''
  return (line.replace(/\$\{.*?(\}|$)/g, '').match(/'[^']*'|"[^"]*"|`[^`]*`/g) ?? []).join(' ')
}

function privateNamesIn(files: readonly string[], textOf: (line: string) => string): string[] {
  expect(files.length).toBeGreaterThan(50)
  return files.flatMap((file) =>
    readFileSync(ROOT + file, 'utf8')
      .split('\n')
      .flatMap((line, i) => (textOf(line).match(PRIVATE) ?? []).map((name) => `${file}:${i + 1}: ${name}`)),
  )
}

it('no error, log line or help text names a private function', () => {
  const sources = ['src', 'devtools/src'].flatMap((folder) => filesIn(folder, /\.tsx?$/))
  expect(privateNamesIn(sources, literalsOf)).toEqual([])
})

it('no page names a private function', () => {
  const readmes = ['README.md', 'devtools/README.md', 'clients/python/README.md']
  expect(privateNamesIn([...readmes, ...filesIn('docs', /\.md$/)], (line) => line)).toEqual([])
})
