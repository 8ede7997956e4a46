/** A password with unencoded characters ends up in other parts of its URL, which errors and labels would show. */
import { writeFileSync } from 'node:fs'
import { inspect } from 'node:util'
import { holdfast } from 'holdfast'
import { holdfast as fromPool } from 'holdfast/pg'
import { citusStores } from 'holdfast/shards'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { readServeConfig } from '../../../src/cli/serve/read-config.ts'
import { errorText } from '../../../src/core/errors/error-text.ts'
import { holdfast as command } from '../../cli/run.ts'

const SECRET = /sesame|54329/i
const ADVICE = 'percent-encode'

/** Returns everything that `console.error` would print for the error, including its causes. */
async function failureOf(act: () => unknown): Promise<string> {
  try {
    await act()
    return 'no error'
  } catch (error) {
    return inspect(error, { depth: 10 })
  }
}

// The user is named like a host, so that a driver that mistakes it for one stays on this machine.
describe.each([
  '127.0.0.1:#sesame@db/shop',
  '127.0.0.1:54329/sesame@db/shop',
  '127.0.0.1:54329?sesame@db/shop',
  '127.0.0.1:54329?a=sesame@db/shop',
  '127.0.0.1:sesame/sesame@db/shop',
  '127.0.0.1:a@127.0.0.1:54329/sesame@db/shop',
  '127.0.0.1:sesame #"sesame@db/shop',
  '127.0.0.1:sesame/shop',
  '/127.0.0.1:sesame@db/shop',
  '127.0.0.1:1/shop&password=sesame',
])('the connection string postgres://%s', (rest) => {
  const url = `postgres://${rest}`

  it('is rejected by commands, without its password', async () => {
    for (const args of [
      ['status', '--store', url],
      ['status', '--store', url, '--store', 'postgres://127.0.0.1:1/other'],
      ['migrate', '--store', url, '--schema', 'shop'],
      ['status'],
      ['store', 'move', 'a', '--to', 'b:1'],
      ['store', 'import', url],
      ['two-phase', 'list', `bank=${url}`, '--store', 'postgres://127.0.0.1:1/a', '--schema', 'a'],
      ['locks', 'list', '--locks', `redis://${rest}`],
      ['status', url],
      [url],
    ])
      for (const format of ['--json', '--verbose']) {
        const { code, out, err } = await command([...args, format], { HOLDFAST_STORE: url })
        expect(out + err, args.join(' ')).not.toMatch(SECRET)
        expect(code, args.join(' ')).toBe(64)
      }
  })

  it('is rejected by serve and the library, without its password', async () => {
    using folder = tempFolder()
    const serve = (config: object) => () => {
      writeFileSync(folder.file('holdfast.json'), JSON.stringify({ store: 'sqlite:a.db', ...config }))
      readServeConfig(folder.file('holdfast.json'), {})
    }
    for (const act of [
      serve({ store: url }),
      serve({ databases: [url] }),
      serve({ broker: { url } }),
      serve({ broker: { url: `amqp://${rest}` } }),
      serve({ broker: { url: `kafka://${rest}` } }),
      serve({ locks: `etcd://${rest}` }),
      () => holdfast(url).migrate(),
      () => fromPool(new pg.Pool({ connectionString: url })).migrate(),
      () => citusStores(url, { table: 'orders', open: holdfast }),
    ]) {
      const failure = (await failureOf(act)).replaceAll(folder.path, '')
      expect(failure).not.toMatch(SECRET)
      expect(failure).toContain(ADVICE)
    }
  })

  it("has its password redacted if another library's error quotes it", () => {
    expect(errorText(new Error(`cannot parse ${url}`))).not.toMatch(SECRET)
  })
})

it.each([
  'app:p%23%2F@db:5432/shop',
  'app@server:p@ss:word@db/shop',
  'app:secret@/shop?host=/run/postgresql',
  '/shop?host=/cloudsql/project:region:db&user=app@project.iam',
  'db:5432/shop?user=app@server&password=p@ss',
  'app:secret@[::1]:5432/shop?application_name=web@host',
  '%2Frun%2Fpostgresql/shop',
  '',
])('accepts postgres://%s', async (rest) => {
  await holdfast(`postgres://${rest}`).close()
})
