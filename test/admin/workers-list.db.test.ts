import { holdfast as open } from 'holdfast'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { holdfast } from '../cli/run.ts'

it('lists consumers without percent-encoding, under ids that each select one consumer', async () => {
  const folder = tempFolder('workers')
  onTestFinished(folder.remove)
  const url = `sqlite:${folder.file('shop.db')}`
  const hf = open(url)
  onTestFinished(() => hf.close())
  await hf.migrate()
  const consumer = (name: string, topic: string) =>
    hf.topic(topic, { events: { placed: v.string() }, key: String }).consumer(name, { placed: () => {} })
  await hf.worker([consumer('replica/berlin', 'notes'), consumer('a', 'b/c'), consumer('a/b', 'c')]).drain()
  const run = async (...argv: string[]) => (await holdfast([...argv, '--store', url])).out

  const ids = (await run('workers', 'list')).match(/^inbox\S+/gm) ?? []
  // Without their encoding, the first two would look the same.
  expect(ids.toSorted()).toEqual(['inbox/a%2Fb/c', 'inbox/a/b%2Fc', 'inbox/replica/berlin/notes'])
  for (const id of ids) expect(JSON.parse(await run('workers', 'pause', id, '--json')).count, id).toBe(1)
  expect((await run('workers', 'list')).match(/paused by/g)).toHaveLength(3)
  expect(await run('workers', 'resume', 'inbox/replica%2Fberlin/notes')).toContain('"replica/berlin"')
  expect(await run('history', '--name', 'inbox/replica/berlin/notes')).not.toBe('')
})
