/** @module-tag slow */
import { expect, it } from 'vitest'
import { startFixture } from '#support/process'
import { failpointNames } from '../../../src/api/testing/index.ts'
import { emptyAddress, freshShop } from '../../api/messages/shop.ts'
import { prepareImport } from './importing.ts'

const points = failpointNames.filter((name) => name.startsWith('store.import.'))

it.each(points)('store import finishes when it is run again after a crash at %s', async (point) => {
  const { file, target, run, finish } = await prepareImport()
  await file.mail.start(file.hf, 'ada')
  const args = [point, 'store', 'import', file.url, '--store', target.url]
  const crashing = startFixture(new URL('import-process.ts', import.meta.url), { args, inPlace: true })
  expect(await crashing.exited, crashing.stderr()).toMatchObject({ signal: 'SIGKILL' })

  if (point !== 'store.import.checked') {
    await expect(file.mail.start(file.hf, 'bob')).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE' })
    for (const other of [await emptyAddress('postgres'), (await freshShop('postgres')).url])
      expect(await run(other)).toMatchObject({ code: 64, err: expect.stringContaining('another target') })
  }
  const respelled = target.url.replace('postgres:', 'postgresql:')
  expect((await run(respelled)).json()).toMatchObject({
    wasAlreadyImported: point === 'store.import.committed',
  })
  expect(await finish()).toEqual(['ada'])

  expect((await run()).json()).toMatchObject({ wasAlreadyImported: true })
  expect(await finish()).toEqual(['ada'])
})
