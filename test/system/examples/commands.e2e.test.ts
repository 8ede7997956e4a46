/** Runs the short examples as a newcomer does. */
import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { expectFencingToHold, expectToReadNext, runExample } from './run-example.ts'

it('lists the examples, the flows and hunt, and fails only for an unknown name', async () => {
  const { code, stdout } = await runExample([])
  expect(code).toBe(0)
  for (const text of ['  locks ', '  ids ', '--flow saga', '--flow two-phase', '--flow replicas', 'hunt'])
    expect(stdout).toContain(text)
  expectToReadNext(stdout, 'examples/README.md')
  expect(await runExample(['lock'])).toEqual({
    code: 64,
    stdout: '',
    stderr: `unknown example "lock"\n\n${stdout}`,
  })
})

it('locks: a paused holder and a paused leader lose a deposit, unless they are fenced', () =>
  expectFencingToHold([]))

it.each([
  ['mysql://127.0.0.1:3306', 64, /^Usage: /],
  ['redis://127.0.0.1:1', 1, /^locks: could not connect to 127.0.0.1:1; start the server\n$/],
])('locks: refuses the address %s', async (url, code, message) => {
  const ended = await runExample(['locks', '--locks', url])
  expect(ended).toEqual({ code, stdout: '', stderr: expect.stringMatching(message) })
})

it('ids: only sequential ids reveal the number of orders, and the printed command decodes an id', async () => {
  const { code, stdout } = await runExample(['ids'])
  expect(code).toBe(0)
  expect(stdout.match(/estimate .*/g)).toEqual([
    'estimate  251 orders, which is exactly right',
    expect.stringMatching(/^estimate {2}[\d,]{15,} orders, which is useless$/),
  ])
  expect(stdout).toContain('is order number 1187.')
  const command = /holdfast (id decode .*)\\\n(.*)/.exec(stdout)?.slice(1).join('').split(/ +/) ?? []
  const decoded = execFileSync(process.execPath, ['scripts/holdfast.mjs', ...command], { cwd: root })
  expect(String(decoded)).toBe('instance 1, sequence 1187\n')
  expectToReadNext(stdout, 'examples/ids/main.ts')
})

it('bank: runs on PostgreSQL, where BEGIN and COMMIT alone lose deposits', async () => {
  const line = 'bank --deposits 96 --processes 1 --ways begin-commit,row-lock,version'
  const { code, stdout, stderr } = await runExample(line.split(' '))
  expect(code, stderr).toBe(0)
  expect(stdout).toMatch(
    /^Started PostgreSQL \d.*\npostgres, .*between BEGIN and COMMIT [ \d]+unsafe\n.*The safe ways lost none/s,
  )
  expectToReadNext(stdout, 'examples/bank/ways.ts')
})

it('shards: bills each customer once, in their own store', async () => {
  const { code, stdout } = await runExample(['shards'])
  expect(code).toBe(0)
  expect(stdout).toContain('invoices in eu: eu-ada, eu-edsger\ninvoices in us: us-grace\n')
  expectToReadNext(stdout, 'examples/shards/main.ts')
})

it('microservices: ships one order, refunds one, and completes one after an outage', async () => {
  const { code, stdout, stderr } = await runExample(['microservices'])
  expect([code, stderr]).toEqual([0, ''])
  expect(stdout.match(/order-\d is (shipped|rejected)|order-3 +retrying|the compensation .*/g)).toEqual([
    'order-1 is shipped',
    'order-2 is rejected',
    'the compensation of step "charge": done',
    'order-3  retrying',
    'order-3 is shipped',
  ])
  expectToReadNext(stdout, 'docs/services/saga-tutorial.md')
})
