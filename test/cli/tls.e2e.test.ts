/** `serve` and the command line against real NATS and etcd servers, with a private certificate authority. */

import { execFileSync, spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { describe, expect, it, onTestFinished } from 'vitest'
import { afterEachFile } from '#support/each-file/cleanups'
import { tempFolder } from '#support/files'
import { freePorts, isListening } from '#support/ports'
import { findBinary } from '#support/servers'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { acquireLock } from '../../src/primitives/thrift/idl.ts'
import { main } from './process.ts'
import { holdfast } from './run.ts'
import { serve, writeConfig } from './serving.ts'

const folder = tempFolder('tls')
afterEachFile(async () => folder.remove())

function issue(name: string, options: string): void {
  const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} ${options}`
  execFileSync('openssl', `${request} -out ${name}.crt -keyout ${name}.key`.split(' '), {
    cwd: folder.path,
    stdio: 'pipe',
  })
}
const SIGNED = '-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false'
issue('ca', '-days 1')
issue('client', SIGNED)
issue('for-ip', `${SIGNED} -addext subjectAltName=IP:127.0.0.1`)
issue('for-name', `${SIGNED} -addext subjectAltName=DNS:localhost`)
issue('untrusted', '-addext subjectAltName=IP:127.0.0.1,DNS:localhost')
issue('misnamed', `${SIGNED} -addext subjectAltName=DNS:other.example`)

const CA = `caFile=${encodeURIComponent(folder.file('ca.crt'))}`
const CLIENT = `certFile=${encodeURIComponent(folder.file('client.crt'))}&keyFile=${encodeURIComponent(folder.file('client.key'))}`
const LOGIN = 'the-user:the-password'
const GENUINE = [
  { host: '127.0.0.1', certificate: 'for-ip' },
  { host: 'localhost', certificate: 'for-name' },
]
const IMPOSTORS = [
  { flaw: 'an untrusted certificate', certificate: 'untrusted' },
  { flaw: 'a certificate for another host', certificate: 'misnamed' },
  { flaw: 'no TLS', certificate: undefined },
]

/** Runs a program until the test ends, and returns a function that reads its log. */
function launch(command: string, args: readonly string[], cwd = folder.path): () => string {
  const child = spawn(command, args, { cwd })
  onTestFinished(() => void child.kill('SIGKILL'))
  let log = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (log += String(data)))
  return () => log
}

const [nats, etcd] = [findBinary('nats-server'), findBinary('etcd')]

describe.skipIf(nats === undefined)('serve with tls:// (needs nats-server)', () => {
  /** The server traces each message that it receives, so its log shows each attempt to log in. */
  async function startBoth(host: string, certificate: string | undefined) {
    const [port = 0] = await freePorts(1)
    const tls = certificate
      ? ` --tlsverify --tlscacert ca.crt --tlscert ${certificate}.crt --tlskey ${certificate}.key`
      : ''
    const args = `-V -js -sd nats-${port} -a 127.0.0.1 -p ${port} --user the-user --pass the-password:100%${tls}`
    const natsLog = launch(nats as string, args.split(' '))
    await until(() => isListening(port))
    const { path } = writeConfig({
      broker: { url: `tls://${LOGIN}:100%@${host}:${port}?${CA}&${CLIENT}`, options: { createTopics: true } },
      services: { billing: { url: 'http://127.0.0.1:1', topics: ['orders'] } },
    })
    return { natsLog, serveLog: launch(process.execPath, [main, 'serve', '--migrate'], path) }
  }

  it.for(GENUINE)('logs in to $host, and subscribes', async ({ host, certificate }) => {
    const { natsLog } = await startBoth(host, certificate)
    await expect.poll(natsLog).toContain('$JS.API.CONSUMER')
    expect(natsLog()).toContain('the-user')
  })

  it.for(IMPOSTORS)('sends no credentials to a server with $flaw', async ({ certificate }) => {
    const { natsLog, serveLog } = await startBoth('127.0.0.1', certificate)
    await expect.poll(serveLog).toMatch(/certificate|does not support 'tls'/)
    expect(natsLog()).not.toContain('the-user')
    expect(serveLog()).not.toContain('the-password')
  })
})

describe.skipIf(etcd === undefined)('etcds:// (needs etcd)', () => {
  async function startEtcd(certificate: string | undefined) {
    const [port = 0, peerPort, metricsPort] = await freePorts(3)
    const [url, metrics] = [
      `${certificate ? 'https' : 'http'}://127.0.0.1:${port}`,
      `http://127.0.0.1:${metricsPort}`,
    ]
    const tls = `--client-cert-auth --trusted-ca-file ca.crt --cert-file ${certificate}.crt --key-file ${certificate}.key`
    launch(etcd as string, [
      `--data-dir=etcd-${port}`,
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
      `--listen-peer-urls=http://127.0.0.1:${peerPort}`,
      `--listen-metrics-urls=${metrics}`,
      ...(certificate ? tls.split(' ') : []),
    ])
    await until(async () => (await fetch(`${metrics}/health`).catch(() => undefined))?.ok === true)
    async function countLogins(): Promise<number> {
      const text = await (await fetch(`${metrics}/metrics`)).text()
      return Number(/^grpc_server_started_total\{grpc_method="Authenticate".* (\d+)$/m.exec(text)?.[1])
    }
    return { port, countLogins }
  }
  const listLocks = (url: string) => holdfast(['locks', 'list', '--locks', url])

  it.for(GENUINE.filter(({ host }) => host === 'localhost'))(
    'lets serve take a lock at $host, and the command line list it',
    async ({ host, certificate }) => {
      const { port, countLogins } = await startEtcd(certificate)
      const locks = `etcds://${host}:${port}?${CA}&${CLIENT}`
      const { client } = await serve({ locks })
      await client.call(acquireLock, { name: 'invoice:42', ttlMs: LONG_WAIT_MS })
      expect(await listLocks(locks)).toMatchObject({ code: 0, out: expect.stringContaining('invoice:42') })
      await listLocks(locks.replace('//', `//${LOGIN}@`))
      expect(await countLogins()).toBeGreaterThan(0)
    },
  )

  it('fails without the client certificate that the server requires', async () => {
    const { port } = await startEtcd('for-name')
    expect((await listLocks(`etcds://localhost:${port}?${CA}`)).code).toBe(2)
  })

  it.for(IMPOSTORS)('sends no credentials to a server with $flaw', async ({ certificate }) => {
    const { port, countLogins } = await startEtcd(certificate)
    const { code, err } = await listLocks(`etcds://${LOGIN}@localhost:${port}?${CA}&${CLIENT}`)
    expect([code, await countLogins()]).toEqual([2, 0])
    expect(err).toMatch(/certificate|TLS|SSL|ECONNRESET/)
    expect(err).not.toContain('the-password')
  })
})

it.for([
  [`etcd://a?${CA}`, 'needs etcds://'],
  ['etcds://a?cafile=ca.crt', 'only the parameters caFile, certFile and keyFile'],
  ['etcds://a?certFile=a.crt', 'certFile and keyFile together'],
  [`etcds://a?${CLIENT.replace('client.key', 'ca.key')}`, 'does not match certFile'],
  ['etcds://a?caFile=missing.crt', 'cannot read missing.crt'],
  [`etcds://a?caFile=${encodeURIComponent(folder.file('empty'))}`, 'not a PEM file'],
])('rejects an invalid etcd URL before connecting (%#)', async ([url = '', problem = '']) => {
  writeFileSync(folder.file('empty'), '')
  const { code, err } = await holdfast(['locks', 'list', '--locks', url])
  expect([code, err.replaceAll(/\s+/g, ' ')]).toEqual([64, expect.stringContaining(problem)])
})
