import { DatabaseSync } from 'node:sqlite'
import { runInNewContext } from 'node:vm'
import { holdfast } from 'holdfast/sqlite'
import { expect, it, onTestFinished } from 'vitest'

/** Jest runs tests in another realm than Node's own modules, so there such an error is no `instanceof Error`. */
class ForeignDatabase extends DatabaseSync {
  override prepare(text: string) {
    try {
      return super.prepare(text)
    } catch (error) {
      throw Object.assign(runInNewContext('Error')((error as Error).message), error)
    }
  }
}

it('recognizes the errors of node:sqlite if they come from another realm', async () => {
  const db = new ForeignDatabase(':memory:')
  const hf = holdfast(db)
  onTestFinished(() => hf.close().finally(() => db.close()))
  const mail = hf.job('mail', () => {})

  await expect(mail.start(hf)).rejects.toMatchObject({ code: 'SCHEMA_VERSION_MISMATCH' })
  await hf.migrate()
  expect(await (await mail.start(hf)).state()).toBe('queued')
})
