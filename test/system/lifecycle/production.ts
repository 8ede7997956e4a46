/** The running system: a database, worker processes, and the web process, which is the test's own. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { type ActionRequest, type Admin, createAdmin, type Page, type Paging } from 'holdfast/admin'
import { bundled, type Fixture, startFixture } from '#support/process'
import { until } from '#support/wait'
import { APPLICATION_TABLES, type Deployment, openService, type Service } from './application.ts'
import { Database } from './database.ts'
import { type Effect, Ledger } from './ledger.ts'
import { OtherServices } from './other-services.ts'
import { type Application, DAY_MS, type ServiceName, type Version } from './plan.ts'
import type { WorkerCommand } from './worker-process.ts'

const COMMAND = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
const WORKER = fileURLToPath(new URL('worker-process.ts', import.meta.url))
const SILENT = { debug() {}, info() {}, warn() {}, error() {} }
export const OPERATOR = { actor: 'ada' }

interface WorkerProcess {
  readonly service: ServiceName
  readonly version: number
  process: Fixture<{ number: number }>
}

export class Production {
  readonly database = new Database()
  readonly ledger = new Ledger(this.database.now)
  readonly otherServices = new OtherServices(this.ledger)
  readonly application: Application
  /** Oldest first. During a deploy, the shop has two. */
  workers: WorkerProcess[] = []
  shop!: Service
  admin!: Admin
  /** The version that was deployed last. */
  version = 0
  #office: Service | undefined
  #commands = 0

  constructor(application: Application) {
    this.application = application
  }

  async start(): Promise<void> {
    // Bundling blocks the process. If that happened later, PostgreSQL could end another seed's transaction as idle.
    bundled(WORKER)
    await this.database.start()
    this.database.jump(DAY_MS - (this.database.now() % DAY_MS)) // every run begins at midnight
    await this.otherServices.start()
    await this.database.query(`${APPLICATION_TABLES}; create extension pg_stat_statements;
      insert into stock select 'customer-' || n from generate_series(0, 7) n`)
    this.openWeb()
    await this.shop.hf.migrate()
    await Promise.all([this.#add('office', 0), this.beginDeploy(0)])
  }

  async stop(): Promise<void> {
    await Promise.all(this.workers.map(({ process }) => process.kill()))
    this.otherServices.stop()
    await this.database.stop()
    await this.closeWeb()
  }

  openWeb(): void {
    this.shop = openService(this.#deployment('shop', this.version), SILENT)
    this.#office = openService(this.#deployment('office', 0), SILENT)
    this.otherServices.participant = this.#office.participant
    this.admin = createAdmin(this.shop.hf, {
      statementTimeoutMs: 60_000,
      participants: { shop: this.shop.hf },
    })
  }

  async closeWeb(): Promise<void> {
    if (this.otherServices.participant === undefined) return
    this.otherServices.participant = undefined
    await Promise.all([this.shop.close(), this.#office?.close()])
  }

  workersOf(service: ServiceName): WorkerProcess[] {
    return this.workers.filter((worker) => worker.service === service)
  }

  async tell(command: WorkerCommand, workers = this.workers): Promise<void> {
    // Clock jumps make deploys last for weeks, after which a former name is refused. Renaming again extends its time.
    const usesName = (name: string) =>
      this.ledger.deployed.some(({ version }) => version.mailConsumer === name)
    if ((command === 'start' || command === 'drain') && usesName('mail') && usesName('mailer'))
      await this.#insist({ action: 'consumers.rename', filter: { name: 'mail' }, to: 'mailer' })
    const number = ++this.#commands
    for (const { process } of workers) process.send({ number, command })
    for (const { process } of workers)
      await process
        .line((line) => line.number === number, { deadlineMs: 60_000 })
        .catch(() => {
          throw new Error(`a worker does not ${command}:\n${process.stderr().slice(-4_000)}`)
        })
  }

  /** Kills the processes, and starts new ones with the same code. */
  async replace(workers: WorkerProcess[]): Promise<void> {
    for (const worker of workers) {
      await this.#kill(worker)
      worker.process = this.#spawn(worker.service, worker.version)
    }
    await this.tell('start', workers)
  }

  async beginDeploy(next: number): Promise<void> {
    await this.finishDeploy()
    const { ledger } = this
    const version = this.application.versions[next] as Version
    if (
      version.mailConsumer === 'mailer' &&
      ledger.deployed.every((one) => one.version.mailConsumer === 'mail')
    )
      await this.#insist({ action: 'consumers.rename', filter: { name: 'mail' }, to: 'mailer' })
    this.version = next
    ledger.deployed.push({ version, fromMs: ledger.now(), toMs: Number.POSITIVE_INFINITY })
    await this.#add('shop', next)
    if (version.hasCrm) ledger.crmSinceMs = Math.min(ledger.crmSinceMs, ledger.now())
  }

  async finishDeploy(): Promise<void> {
    const [old, current] = this.workersOf('shop')
    const [before, after] = this.ledger.deployed.slice(-2)
    if (!old || !current || !before || !after) return
    await this.tell('stop', [old])
    await this.#kill(old)
    this.workers = this.workers.filter((worker) => worker !== old)
    before.toMs = this.ledger.now()
    if (before.version.mailingHour !== null && after.version.mailingHour === null)
      await this.#insist({ action: 'schedules.retire', filter: { name: 'mailing' } })
    if (before.version.hasCrm && !after.version.hasCrm) {
      await this.#insist({ action: 'consumers.remove', filter: { name: 'crm' }, acceptRisk: true })
      this.ledger.crmSinceMs = Number.POSITIVE_INFINITY
    }
  }

  /** Runs the `holdfast` command. */
  command(...args: string[]): Promise<{ code: number; output: string }> {
    return new Promise((resolve) =>
      execFile(process.execPath, [COMMAND, ...args, '--store', this.database.url], (error, out, errors) =>
        resolve({ code: Number(error?.code ?? 0), output: out + errors }),
      ),
    )
  }

  /** Returns the committed and the external effects. Each step has only one kind, in the order of time. */
  async effects(): Promise<Effect[]> {
    const committed = await this.database.query<Effect>(`select subject, step, phase,
      date_part('epoch', began) * 1000 as "beganMs", date_part('epoch', at) * 1000 as "atMs" from effect order by at`)
    return [...committed, ...this.ledger.externalEffects]
  }

  /** An action is refused while the leases of a killed process last. */
  async #insist(request: ActionRequest): Promise<void> {
    const isAccepted = async () => (await this.admin.run(request, OPERATOR)).skipped.length === 0
    await until(isAccepted, { what: request.action, intervalMs: 500 })
  }

  async #add(service: ServiceName, version: number): Promise<void> {
    const worker = { service, version, process: this.#spawn(service, version) }
    this.workers.push(worker)
    await this.tell('start', [worker])
  }

  async #kill({ process, service }: WorkerProcess): Promise<void> {
    if ((await process.kill()).signal !== 'SIGKILL')
      this.ledger.report('calls and processes do not fail', service, process.stderr().slice(-2_000))
  }

  #spawn(service: ServiceName, version: number): WorkerProcess['process'] {
    const args = [JSON.stringify(this.#deployment(service, version))]
    return startFixture(WORKER, { args, isKilledByCaller: true })
  }

  #deployment(service: ServiceName, version: number): Deployment {
    const { application, database, otherServices } = this
    return { application, service, version, databaseUrl: database.url, otherServicesUrl: otherServices.url }
  }
}

export async function allPages<Item>(read: (paging: Paging) => Promise<Page<Item> | null>): Promise<Item[]> {
  let page = await read({ limit: 200 })
  const items = [...(page?.items ?? [])]
  while (page?.next) {
    page = await read({ limit: 200, after: page.next })
    items.push(...(page?.items ?? []))
  }
  return items
}
