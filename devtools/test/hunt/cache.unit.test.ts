import { writeFileSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import type { Conflict } from '../../src/hunt/plan/conflicts.ts'
import { HuntCache } from '../../src/hunt/search/cache.ts'
import { loadSqlParser } from '../../src/sql/parser.ts'

const conflictOf = (call: object) =>
  ({
    id: 'a',
    examples: [[call, call].map((one) => ({ obstacles: new Set(), ...one }))],
  }) as unknown as Conflict
const clean = (conflict: Conflict) => new Map([[conflict, { kind: 'clean', findings: [] } as const]])

it.each([
  ['route.js', undefined],
  ['views.py', undefined],
  ['package-lock.json', undefined],
  ['.env', undefined],
  ['README.md', 'clean'],
])('after a change to %s, the cached verdict is %s', (name, kind) => {
  const folder = tempFolder('hunt')
  onTestFinished(() => folder.remove())
  const conflict = conflictOf({ statements: [] })
  const cacheWith = (text: string) => {
    writeFileSync(folder.file(name), text)
    return new HuntCache(folder.path)
  }
  cacheWith('before').remember(clean(conflict), [], [])
  expect(cacheWith('after').recall(conflict, [])?.kind).toBe(kind)
})

it('reuses a cached verdict even though Django names its savepoints differently in each run', async () => {
  await loadSqlParser()
  const folder = tempFolder('hunt')
  onTestFinished(() => folder.remove())
  const conflictWith = (text: string) => conflictOf({ statements: [{ text }] })
  const cache = new HuntCache(folder.path)
  cache.remember(clean(conflictWith('SAVEPOINT "s1401_x1"')), [], [])
  expect(cache.recall(conflictWith('SAVEPOINT "s1397_x1"'), [])?.kind).toBe('clean')
})
