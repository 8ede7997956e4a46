import { inspect } from 'node:util'
import { expect, it, onTestFinished, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { withoutSecrets } from '../../../src/core/text/secrets.ts'

const TOKEN = 'made-up-4f9a1c7e2b8d6035'

function setVariable(name: string, value: string): void {
  vi.stubEnv(name, value)
  onTestFinished(() => void vi.unstubAllEnvs())
}

it("neither stores nor logs a secret from the environment that a job's error quotes", async () => {
  setVariable('PARTNER_API_TOKEN', TOKEN)
  const lines: unknown[] = []
  const note = (...given: unknown[]) => void lines.push(given)
  await using db = await freshHoldfast('sqlite', {
    log: { debug: note, info: note, warn: note, error: note },
  })
  const fail = () => Promise.reject(new Error(`Command failed: upload --auth ${TOKEN}`, { cause: TOKEN }))
  const upload = db.hf.job('upload', fail, { retry: { maxAttempts: 1 } })
  await upload.start(db.hf, undefined)
  await db.hf.worker([upload]).drain()
  const stored = [
    await db.query('select * from holdfast_work'),
    await db.query('select * from holdfast_work_call'),
  ]
  for (const text of [JSON.stringify(stored), inspect(lines, { depth: 9 })]) {
    expect(text).toContain('upload --auth ***')
    expect(text).not.toContain(TOKEN)
  }
})

it.each([
  ['SECRET_KEY_BASE', TOKEN, '***'],
  ['PGPASSWORD', 'hunter2024', '***'],
  ['STRIPE_KEY', TOKEN, '***'],
  ['SLACK_WEBHOOK_URL', 'https://hooks.example/T1/B2/x', '***'],
  ['POSTGRES_PASSWORD', 'postgres', 'postgres'],
  ['SORT_KEY', 'created_at', 'created_at'],
  ['PWD', '/srv/releases/2024/shop', '/srv/releases/2024/shop'],
  ['TOKEN_URL', 'https://login.example/oauth2', 'https://login.example/oauth2'],
])('shows the variable %s with the value %s as %s', (name, value, shown) => {
  setVariable(name, value)
  expect(withoutSecrets(`bad ${value}`)).toBe(`bad ${shown}`)
})

it.each([
  [`Authorization: Bearer ${TOKEN}`, 'Authorization: Bearer ***'],
  ['authorization: Basic YWRhOnNlY3JldA==', 'authorization: Basic ***'],
  [`rejected Bearer ${TOKEN}`, 'rejected Bearer ***'],
  [
    '{"x-api-key":"abc","password": "d e","user":"ada"}',
    '{"x-api-key":"***","password": "***","user":"ada"}',
  ],
  ["{ accessToken: 'abc', key: 'order-1' }", "{ accessToken: '***', key: 'order-1' }"],
  ['Bearer authentication is required', 'Bearer authentication is required'],
])('shows "%s" as "%s"', (text, shown) => {
  expect(withoutSecrets(text)).toBe(shown)
})
