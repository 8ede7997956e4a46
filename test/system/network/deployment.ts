import { spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { holdfast, silentLog } from 'holdfast'
import pg from 'pg'
import type { TestContext } from 'vitest'
import { root } from '#support/checkout'
import { startTlsPostgres } from '#support/database/tls-postgres'
import { tempFolder } from '#support/files'
import { freePorts, isListening } from '#support/ports'
import { freshDatabase } from '#support/postgres'
import { type Fixture, startFixture } from '#support/process'
import { until } from '#support/wait'
import { main } from '../../cli/process.ts'
import { createLink } from './link.ts'
import type { Report } from './service.ts'
import type { workloads } from './workloads.ts'

type Workloads = typeof workloads
export type Service = Fixture<Report>

export interface Effect {
  readonly kind: string
  readonly n: number
}

/** The databases and processes of one test, and the link that it breaks. All of them end with the test. */
export class Deployment {
  readonly link = createLink()
  readonly #test: TestContext
  readonly #ledgers: pg.Client[] = []
  readonly #logs: (() => string)[] = []

  constructor(test: TestContext) {
    this.#test = test
    test.onTestFailed(() => console.error(test.task.name, ...this.#logs.map((log) => log().slice(-3_000))))
  }

  async database(): Promise<string> {
    const { url, drop } = await freshDatabase('migrated')
    this.#test.onTestFinished(drop)
    await this.#addLedger(url)
    return url
  }

  async databaseWithTls(): Promise<string> {
    const { url, stop, certificateFile } = await startTlsPostgres('DNS:primary.test')
    this.#test.onTestFinished(stop)
    const hf = holdfast(url, { log: silentLog })
    await hf.migrate()
    await hf.close()
    await this.#addLedger(url)
    return `${url}?sslmode=verify-full&sslrootcert=${certificateFile}`
  }

  /** Returns the effects in all databases. */
  async effects(): Promise<Effect[]> {
    const results = await Promise.all(
      this.#ledgers.map((one) => one.query<Effect>('select kind, n from effect')),
    )
    return results.flatMap(({ rows }) => rows)
  }

  /** Starts a process, in which the name `primary.test` leads through the link. */
  async start<Name extends keyof Workloads>(
    name: Name,
    ...given: Parameters<Workloads[Name]>
  ): Promise<Service> {
    const service = startFixture<Report>(new URL('service.ts', import.meta.url), {
      args: [JSON.stringify([name, ...given])],
      env: { PRIMARY_ADDRESS: this.link.host },
      isKilledByCaller: true,
    })
    this.#test.onTestFinished(async () => void (await service.kill()))
    this.#logs.push(service.stderr, () => service.lines.findLast(({ error }) => error)?.error ?? '')
    await service.line(({ done }) => done === 'start', { intervalMs: 250 })
    return service
  }

  /** Returns the URL of the Python service. With `servePort`, its `Client` calls that port through the link. */
  async python(url: string, servePort?: number): Promise<string> {
    const port = await freePort()
    const serve = servePort === undefined ? [] : [this.link.host, String(servePort)]
    const args = [join(root, 'test/system/network/ledger_service.py'), url, String(port), ...serve]
    await this.#startServer(process.env.HOLDFAST_TEST_PYTHON as string, args, port)
    return `thrift://127.0.0.1:${port}`
  }

  async serve(port: number, config: object): Promise<void> {
    const file = tempFolder('serve').file('holdfast.json')
    writeFileSync(file, JSON.stringify({ listen: { port, token: 'unauthenticated' }, ...config }))
    await this.#startServer(process.execPath, [main, 'serve', file], port)
  }

  async #startServer(program: string, args: readonly string[], port: number): Promise<void> {
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] })
    this.#test.onTestFinished(() => void child.kill('SIGKILL'))
    let log = ''
    child.stderr.on('data', (text) => (log += String(text)))
    this.#logs.push(() => log)
    await until(() => isListening(port), { intervalMs: 250, what: `${args[0]} to listen` })
  }

  async #addLedger(url: string): Promise<void> {
    const ledger = new pg.Client(url)
    await ledger.connect()
    this.#test.onTestFinished(() => ledger.end())
    await ledger.query('create table effect (kind text, n integer)')
    this.#ledgers.push(ledger)
  }
}

export async function freePort(): Promise<number> {
  return (await freePorts(1))[0] as number
}
