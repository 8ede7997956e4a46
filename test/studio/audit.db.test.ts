import { createAdmin, createStudio } from 'holdfast/admin'
import { expect, it } from 'vitest'
import { freshShop } from '../api/messages/shop.ts'
import { listen, readUrl, send } from './http.ts'

const ADA = { actor: 'ada' }

it("applies each saga's redaction rules to the audit log, as on the saga's page", async () => {
  const { hf } = await freshShop('sqlite')
  const waiting = ['payments', 'parcels'].map((name) => hf.saga(name, (s) => s.receive('never')))
  for (const saga of waiting) await saga.start(hf, undefined, { id: saga.name })
  await hf.worker(waiting).drain()
  const admin = createAdmin(hf)
  const signal = (filter: { ids: string[] } | { all: true }, payload: string) =>
    admin.run({ action: 'sagas.signal', filter, name: 'note', payload }, ADA)
  await signal({ ids: ['payments'] }, 'hidden iban')
  await signal({ all: true }, 'hidden from one of them')
  await signal({ ids: ['parcels'] }, 'shown note')
  const request = {
    action: 'sagas.signal',
    filter: { name: 'payments' },
    name: 'note',
    payload: 'hidden plan',
  } as const
  await admin.act(await admin.plan(request, ADA), ADA)
  await admin.run({ action: 'work.cancel', filter: { search: 'hidden search', match: 'partial' } }, ADA)

  const origins = new Set<string>()
  const redacted = createAdmin(hf, {
    redact(value, { kind, name }) {
      origins.add(`${kind} ${name}`)
      return name === 'payments' ? undefined : value
    },
  })
  const items = (await redacted.audit())?.items
  expect(items).toHaveLength(5)
  expect(JSON.stringify(items)).toContain('shown note')
  expect(JSON.stringify(items)).not.toMatch(/hidden (iban|from|plan|search)/)
  expect([...origins].sort()).toEqual(['signal parcels', 'signal payments'])
  expect(JSON.stringify(await admin.audit()).match(/hidden \w+/g)).toHaveLength(4)
})

it('responds with 404 to an action on an unknown name, and logs nothing', async () => {
  const { hf } = await freshShop('sqlite')
  const logged: unknown[] = []
  const log = { warn: logged.push.bind(logged), error: logged.push.bind(logged) }
  using server = await listen(createStudio(hf, { authorize: () => 'ada', log }))
  const reply = await send(`${server.url}?do=plan`, {}, { action: 'workers.pause', filter: { name: 'mial' } })
  expect([reply.status, reply.json().code, logged]).toEqual([404, 'NAME_UNKNOWN', []])
  expect((await send(readUrl(server.url, 'work', { filter: { name: 'mial' } }))).status).toBe(200)
})
