import { writeFileSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { HuntCache } from '../../src/hunt/cache.ts'
import type { RecordedCall } from '../../src/hunt/model.ts'
import type { Pair } from '../../src/hunt/predict.ts'
import { loadSqlParser } from '../../src/sql/parser.ts'

it.each([
  ['route.js', undefined],
  ['views.py', undefined],
  ['package-lock.json', undefined],
  ['.env', undefined],
  ['README.md', 'clean'],
])('after a change to %s, the cached verdict is %s', (name, kind) => {
  const folder = tempFolder('hunt')
  onTestFinished(() => folder.remove())
  const own = { statements: [], obstacles: new Set() } as unknown as RecordedCall
  const pair: Pair = { id: 'a × a', names: ['a', 'a'], score: 1, variants: [[own, own]] }
  const cacheWith = (text: string) => {
    writeFileSync(folder.file(name), text)
    return new HuntCache(folder.path)
  }
  cacheWith('before').remember(pair, [], { kind: 'clean', runs: 1, findings: [] })
  expect(cacheWith('after').recall(pair, [])?.kind).toBe(kind)
})

it('recalls a verdict although Django names its savepoints differently in each run', async () => {
  await loadSqlParser()
  const folder = tempFolder('hunt')
  onTestFinished(() => folder.remove())
  const pairWith = (text: string): Pair => {
    const own = { statements: [{ text }], obstacles: new Set() } as unknown as RecordedCall
    return { id: 'a × a', names: ['a', 'a'], score: 1, variants: [[own, own]] }
  }
  const cache = new HuntCache(folder.path)
  cache.remember(pairWith('SAVEPOINT "s1401_x1"'), [], { kind: 'clean', runs: 1, findings: [] })
  expect(cache.recall(pairWith('SAVEPOINT "s1397_x1"'), [])?.kind).toBe('clean')
})
