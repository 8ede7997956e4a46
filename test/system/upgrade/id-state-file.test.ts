import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { expectGrowing } from './expectations.ts'
import { startService } from './processes.ts'

it('continues the sequence in a state file that the other release has written', async () => {
  using folder = tempFolder('ids')
  const settings = { store: `sqlite:${folder.file('unused.db')}` }
  const [previous, next] = await Promise.all([startService('old', settings), startService('new', settings)])
  const ids: string[] = []
  for (const service of [previous, next, previous, next])
    ids.push(...(await service.nextIdsFromFile(folder.file('ids.state'), 50)))

  expect(new Set(ids).size).toBe(200)
  const sequences = await next.sequencesOf(ids)
  expectGrowing(sequences)
  expect(await previous.sequencesOf(ids)).toEqual(sequences)
})
