/** Ordinary roles, with the grants that the documentation lists. A superuser would hide missing permissions. */
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import pg from 'pg'

const PASSWORD = 'secret'

function grantsOn(page: string): string {
  const text = readFileSync(new URL(`../../docs/${page}`, import.meta.url), 'utf8')
  return text.match(/^grant .*;/gm)?.join('\n') ?? ''
}

/** Runs statements on a new connection, and returns the rows if there is only one statement. */
export async function runAt(url: string, statements: string): Promise<pg.QueryResultRow[]> {
  const client = new pg.Client(url)
  await client.connect()
  return (await client.query(statements).finally(() => client.end())).rows
}

/** Creates a login for these databases of one server. It may also use their tables in the schema `public`. */
export async function createLogin(urls: readonly string[], schema = 'holdfast') {
  const login = `app_${randomBytes(6).toString('hex')}`
  await runAt(urls[0] as string, `create role ${login} login noinherit password '${PASSWORD}'`)
  const grants = grantsOn('reference/permissions.md')
    .replaceAll('shop_app', login)
    .replaceAll('holdfast', schema)
  for (const url of urls)
    await runAt(
      url,
      `${grants} grant select, insert, update, delete on all tables in schema public to ${login}`,
    )
  return {
    login,
    asLogin: (url: string) => Object.assign(new URL(url), { username: login, password: PASSWORD }).href,
  }
}

/** Creates a role to which `login` may switch. Its name needs quotes. */
export async function createTenant(urls: readonly string[], login: string): Promise<string> {
  const tenant = `"Tenant ${randomBytes(6).toString('hex')}"`
  await runAt(urls[0] as string, `create role ${tenant}; grant ${tenant} to ${login}`)
  const grants = grantsOn('your-stack/tenants.md').replaceAll('app_tenant', tenant)
  for (const url of urls) await runAt(url, `${grants} grant all on all tables in schema public to ${tenant}`)
  return tenant
}
