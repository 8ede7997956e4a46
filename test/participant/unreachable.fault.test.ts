/**
 * A saga waits for a participant to which it cannot connect, whatever the cause.
 * @module-tag slow
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer as createHttpServer } from 'node:http'
import { connect, createServer, type Socket } from 'node:net'
import { createServer as createTlsServer, type TlsOptions } from 'node:tls'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freePorts } from '#support/ports'
import { startFixture } from '#support/process'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { holdfast as cli } from '../cli/run.ts'
import { listenInTest } from './listen-in-test.ts'
import { answerThrift } from './thrift-service.ts'

type Listener = (socket: Socket) => void

const folder = tempFolder('certificates')
afterAll(() => folder.remove())
beforeAll(() => {
  const openssl = (line: string) =>
    execFileSync('openssl', line.split(' '), { cwd: folder.path, stdio: 'pipe' })
  const newKey = '-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
  const sign = 'x509 -req -in request -CA ca -CAkey ca.key -CAcreateserial'
  writeFileSync(folder.file('names'), 'subjectAltName=IP:127.0.0.1\n')
  openssl(`req -x509 ${newKey} -keyout ca.key -out ca -subj /CN=ca`)
  openssl(`req ${newKey} -keyout key -out request -subj /CN=bank`)
  openssl(`${sign} -extfile names -out good`)
  openssl(`${sign} -extfile names -days -1 -out expired`)
  openssl(`${sign} -out misnamed`)
  openssl('x509 -req -in request -signkey key -extfile names -out untrusted')
})

function withTls(certificate: string, listener: Listener, options?: TlsOptions): Listener {
  const [cert, key] = [certificate, 'key'].map((name) => readFileSync(folder.file(name)))
  const server = createTlsServer({ cert, key, ...options }, listener)
  return (socket) => server.emit('connection', socket)
}

/** Returns a participant that counts its calls. */
function bankOver(kind: string, outcome: 'done' | 'crash' = 'done') {
  let calls = 0
  const http = createHttpServer((request, response) => {
    calls += 1
    if (outcome === 'crash') request.socket.destroy()
    else response.end('{"result":null}')
  })
  const thrift = answerThrift(() => {
    calls += 1
    return outcome
  })
  const serve: Listener = kind === 'http' ? (socket) => http.emit('connection', socket) : thrift
  return { serve, calls: () => calls }
}

async function startOrder(url: string, timeoutMs = LONG_WAIT_MS) {
  const db = await freshHoldfast('sqlite')
  onTestFinished(async () => db[Symbol.asyncDispose]())
  const shop = startFixture(new URL('calling-shop.ts', import.meta.url), {
    args: [db.url, url, String(timeoutMs)],
    env: { NODE_EXTRA_CA_CERTS: folder.file('ca') },
  })
  const warnings = () => shop.stderr().match(/^.*retrying without counting.*\n/gm) ?? []
  return {
    end: async () => (await shop.line(() => true)).state,
    async expectToWait(cause: RegExp) {
      await until(() => warnings().length > 1 || shop.lines.length > 0)
      expect(shop.lines, shop.stderr()).toEqual([])
      const [warning = ''] = warnings()
      expect(warning.match(new RegExp(cause, 'g')), warning).toHaveLength(1)
      expect(warning).not.toMatch(/\bretry\b/i)
      expect((await cli(['status', '--store', db.url])).out.replaceAll(/\s+/g, ' ')).toMatch(cause)
    },
  }
}

/** Other systems lack the address 127.0.0.2, or refuse connections if a listener's queue is full. */
const itOnLinux = it.runIf(process.platform === 'linux')

/** Makes a port of 127.0.0.2 ignore connections, like a machine that is off, by filling the queue of a frozen listener. */
async function silence(port: number): Promise<void> {
  const code = `net.createServer().listen({ host: '127.0.0.2', port: ${port}, backlog: 1 }, () => {
    fs.writeSync(1, 'listening')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${LONG_WAIT_MS})
    process.exit()
  })`
  const child = spawn(process.execPath, ['-e', code], { stdio: ['ignore', 'pipe', 'inherit'] })
  await once(child.stdout, 'data')
  const sockets = Array.from({ length: 4 }, () => connect(port, '127.0.0.2').on('error', () => {}))
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy()
    child.kill('SIGKILL')
  })
}

async function expectToOutlast(kind: string, outage: (serve: Listener) => Listener, cause: RegExp) {
  const bank = bankOver(kind)
  let accept = outage(bank.serve)
  const port = await listenInTest(createServer((socket) => accept(socket)))
  const order = await startOrder(`${kind}s://127.0.0.1:${port}/charge`)
  await order.expectToWait(cause)
  accept = withTls('good', bank.serve)
  expect([await order.end(), bank.calls()]).toEqual(['completed', 1])
}

describe.each(['http', 'thrift'])('a step over %s', (kind) => {
  it.each<[string, (serve: Listener) => Listener, RegExp]>([
    ['the certificate has expired', (serve) => withTls('expired', serve), /certificate has expired/],
    ['the certificate has another name', (serve) => withTls('misnamed', serve), /does not match/],
    ['the certificate is not trusted', (serve) => withTls('untrusted', serve), /self.signed certificate/],
    [
      "the caller's certificate is missing",
      (serve) => withTls('good', serve, { requestCert: true }),
      /certificate required/,
    ],
    [
      'a proxy closes the connection in the handshake',
      () => (socket) => socket.resume().end(),
      /before secure TLS/,
    ],
    [
      'a proxy resets the connection in the handshake',
      () => (socket) => socket.once('data', () => socket.resetAndDestroy()),
      /ECONNRESET/,
    ],
    [
      'the port does not speak TLS',
      () => (socket) => socket.resume().end('HTTP/1.1 400 Bad Request\r\n\r\n'),
      /SSL routines/,
    ],
  ])('waits while %s', (_, outage, cause) => expectToOutlast(kind, outage, cause))

  itOnLinux(
    'waits while one IP address of its host does not respond and the other refuses connections',
    async () => {
      const [port = 0] = await freePorts(1)
      await silence(port)
      const order = await startOrder(`${kind}://bank.test:${port}/charge`)
      await order.expectToWait(/connect E\w+ 127\.0\.0\.2/)
      const bank = bankOver(kind)
      await listenInTest(createServer(bank.serve), port)
      expect([await order.end(), bank.calls()]).toEqual(['completed', 1])
    },
  )

  itOnLinux('waits if its timeout passes before there is a connection', async () => {
    const [port = 0] = await freePorts(1)
    await silence(port)
    const order = await startOrder(`${kind}://127.0.0.2:${port}/charge`, 500)
    await order.expectToWait(/could not connect in time/)
  })

  it('uses up an attempt if its timeout passes after the call was sent', async () => {
    const order = await startOrder(`${kind}://127.0.0.1:${await listenInTest(createServer())}/charge`, 500)
    expect(await order.end()).toBe('failed')
  })

  it('uses up an attempt if the call itself breaks the connection', async () => {
    const bank = bankOver(kind, 'crash')
    const port = await listenInTest(createServer(withTls('good', bank.serve)))
    const order = await startOrder(`${kind}s://127.0.0.1:${port}/charge`)
    expect([await order.end(), bank.calls()]).toEqual(['failed', 1])
  })
})

it('waits for a Thrift service that is down behind a proxy that completes the handshake', () =>
  expectToOutlast(
    'thrift',
    () => withTls('good', (socket) => socket.resume().end()),
    /connection was closed/,
  ))

it('uses up an attempt after a 403, because a gateway may reject one particular order', async () => {
  const port = await listenInTest(createHttpServer((_, response) => response.writeHead(403).end()))
  expect(await (await startOrder(`http://127.0.0.1:${port}/charge`)).end()).toBe('failed')
})
