/** An error names its cause, and never a value. */
import { holdfast, silentLog } from 'holdfast'
import { holdfast as onKnex } from 'holdfast/knex'
import knex from 'knex'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freePorts } from '#support/ports'

const messageOf = (failing: Promise<unknown>): Promise<string> =>
  failing.then(
    () => expect.unreachable(),
    (error) => error.message,
  )

describe.each(['postgres', 'sqlite'] as const)('database error messages on %s', (kind) => {
  it("shows the database's text only if it quotes no value", async () => {
    await using fresh = await freshHoldfast(kind)
    await fresh.query('create table item (id integer primary key)')
    for (const [statement, name] of [
      ['select whatt from item', 'whatt'],
      ['select 1 from itemm', 'itemm'],
      ['select lowerr(id) from item', 'lowerr'],
      ['insert into item (idd) values (1)', 'idd'],
      ['selec 1', 'selec'],
    ] as const)
      expect(await messageOf(fresh.query(statement))).toContain(name)
    for (const statement of [
      "insert into item values ('secret')",
      "select 1 from item where id = 1 'secret'",
      "select 'secret",
      ...(kind === 'postgres' ? ["do $$ begin raise 'secret' using errcode = '42703'; end $$"] : []),
    ])
      expect(await messageOf(fresh.query(statement))).not.toContain('secret')
  })
})

it('names the server that could not be reached, without its password', async () => {
  const [port] = await freePorts(1)
  const url = `postgres://ada:secret@127.0.0.1:${port}/shop`
  const db = knex({ client: 'pg', connection: url, log: { warn() {} } })
  for (const hf of [holdfast(url, { log: silentLog }), onKnex(db, { log: silentLog })]) {
    const message = await messageOf(hf.transaction(() => {}))
    expect(message).toContain(` at 127.0.0.1:${port}`)
    expect(message).not.toContain('secret')
    await hf.close()
  }
  await db.destroy()
})
