/** A setting of the driver that cannot work is named in the error. */
import { holdfast as connect, silentLog } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { emptyAddress } from '../../api/messages/shop.ts'

it('rejects a pool that asks for binary results', async () => {
  const pool = new pg.Pool({
    connectionString: await emptyAddress('postgres'),
    binary: true,
  } as pg.PoolConfig)
  onTestFinished(() => pool.end())
  expect(() => holdfast(pool)).toThrow(/binary: true/)
})

it('names a certificate file that is missing', async () => {
  const folder = tempFolder()
  onTestFinished(folder.remove)
  const url = new URL(await emptyAddress('postgres'))
  url.searchParams.set('sslrootcert', folder.file('authority.crt'))
  const hf = connect(url.href, { log: silentLog })
  onTestFinished(() => hf.close())
  await expect(hf.migrate()).rejects.toThrow(/could not be reached.*no such file.*authority\.crt/)
})
