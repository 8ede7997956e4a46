import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { allowCommandOf } from '../../src/cli/hunt/allow-command.ts'
import { listeningPorts, NewLocalPorts, portsInNetstat } from '../../src/hunt/record/local-ports.ts'
import type { ReportedResult } from '../../src/hunt/report/report.ts'

async function listen(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}

it.skipIf(process.platform === 'win32')(
  'allows only local ports that were opened after hunt started (skipped on Windows, where hunt does not run)',
  async () => {
    const earlier = await listen()
    const ports = new NewLocalPorts(listeningPorts())
    const later = await listen()
    const admitted = [`localhost:${later}`, `127.0.0.1:${later}`, `[::1]:${later}`]
    // Nothing listens on port 1, but a firewall could forward it.
    const refused = [`localhost:${earlier}`, `example.com:${later}`, 'localhost:1', '/run/redis.sock']
    expect([...admitted, ...refused].filter((target) => ports.has(target))).toEqual(admitted)
    expect(new NewLocalPorts(undefined).has(`localhost:${later}`)).toBe(false)
  },
)

it('reads the listening ports from the netstat of macOS', () => {
  const text = `Proto Recv-Q Send-Q  Local Address          Foreign Address        (state)
tcp4       0      0  127.0.0.1.52001        127.0.0.1.6379         ESTABLISHED
tcp4       0      0  127.0.0.1.6379         *.*                    LISTEN
tcp46      0      0  *.8080                 *.*                    LISTEN`
  expect(portsInNetstat(text)).toEqual([6379, 8080])
})

it('prints a command that a shell can run, without the password of the database', () => {
  const blocked = ['localhost:4000', 'localhost:4001', 'localhost:22', 'the program git']
  const command = allowCommandOf(
    { values: { store: 'postgres://ada:hunter2@db/shop', fresh: true, allow: 'mail:25' } },
    {
      command: ['pytest', '-k', "it's"],
      allow: ['mail:25'],
      earlierPorts: [22],
      env: {},
      root: import.meta.dirname,
    },
    { results: [{ kind: 'unknown', blocked } as unknown as ReportedResult] },
  )
  expect(command?.line).toBe(
    "npx holdfast hunt --store 'postgres://ada:***@db/shop' --fresh --allow 'mail:25,localhost,localhost:22,the program git' -- pytest -k 'it'\\''s'",
  )
})
