/** An accepted race must stay accepted after unrelated code changes, and accepting it must not hide other races. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { application } from './project.ts'

const SCHEMA = 'create table page as select 1 as id, 0 as views, 0 as credit'
const REPOSITORY = `async function load() {
    return (await q('select * from page where id = 1'))[0]
  }
  async function save({ views, credit }) {
    await q('update page set views = $1, credit = $2 where id = 1', [views, credit])
  }`
const AUDIT = `if (!body.isRobot) await q('insert into audit values ($1)', [page.views])`
const view = (changes = '') => `const page = await load()
  if (!body.isRobot) await save({ ...page, views: page.views + 1, ${changes} })`

async function hunted(routes: Record<string, string>, { schema = SCHEMA, tests = '', accepted = {} }) {
  const client = `${tests}\n${REPOSITORY}\nfor (const route of Object.keys(routes)) await send(route)`
  const { hunt, folder } = await application(schema, { routes, client })
  mkdirSync(folder.file('races'))
  writeFileSync(folder.file('races/accepted.json'), JSON.stringify(accepted))
  const { out } = await hunt('--json --no-remedies')
  return JSON.parse(out) as Record<'races' | 'accepted', HuntFinding[]>
}

it('keeps a race accepted after unrelated changes, and reports new races on the same lines', async () => {
  const { races } = await hunted({ 'POST /view': view() }, {})
  expect(races).toHaveLength(1)
  const id = races[0]?.id as string
  const accepted = { [id]: 'A lost view does no harm.' }

  const grown = await hunted(
    { 'POST /bill': view(), 'POST /view': `await q('select from banner')\n${view()}\n${AUDIT}` },
    {
      schema: `${SCHEMA}, 'home' as title; create table banner (); create table audit (views int)`,
      tests: `await send('POST /view', { isRobot: true })`,
      accepted,
    },
  )
  expect(grown.accepted).toMatchObject([{ id }])
  expect(grown.races).toMatchObject([{ pair: expect.arrayContaining(['POST /bill']) }])

  const worse = await hunted({ 'POST /view': view('credit: page.credit - 1') }, { accepted })
  expect(worse.races).toMatchObject([{ difference: expect.stringContaining('credit') }])
})
