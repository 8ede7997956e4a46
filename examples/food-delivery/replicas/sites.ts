import { Child, programOf } from '../process/child.ts'
import type { SiteDump } from './audit.ts'
import type { OperationResult } from './local-site.ts'
import { type Operation, SITES, type SiteName } from './operations.ts'
import type { FromSite, SiteCommand, SiteConfig } from './site.ts'

const PROGRAM = programOf(import.meta.url, './site')
const STOP_MS = 5_000

export type Outcome =
  | { readonly kind: 'done'; readonly done: OperationResult }
  | { readonly kind: 'failed'; readonly error: string }
  /** The site was killed before it responded. */
  | { readonly kind: 'unanswered' }

interface SiteProcess {
  readonly child: Child<SiteConfig, SiteCommand, FromSite>
  readonly inFlight: Map<string, (outcome: Outcome) => void>
  readonly dumps: Map<number, (dump: SiteDump | undefined) => void>
}

/** Starts, kills, restarts and disconnects the three site processes. */
export class Sites {
  readonly #config: (site: SiteName, port: number) => SiteConfig
  readonly #processes = new Map<SiteName, SiteProcess>()
  readonly #ports: Record<string, number> = {}
  readonly #cut = new Set<SiteName>()
  #stopping = false
  #dumps = 0
  kills = 0
  /** Rejects if a site exits unexpectedly. Never resolves. */
  readonly failed: Promise<never>
  #fail!: (error: Error) => void

  constructor(config: (site: SiteName, port: number) => SiteConfig) {
    this.#config = config
    this.failed = new Promise((_, reject) => {
      this.#fail = reject
    })
    this.failed.catch(() => {})
  }

  async start(): Promise<void> {
    for (const site of SITES) await Promise.race([this.#start(site), this.failed])
  }

  isUp(site: SiteName): boolean {
    return this.#processes.get(site)?.child.isReady === true
  }

  operate(site: SiteName, operation: Operation): Promise<Outcome> {
    const running = this.#processes.get(site)
    if (running === undefined || !running.child.isReady)
      return Promise.resolve({ kind: 'failed', error: 'down' })
    return new Promise((resolve) => {
      running.inFlight.set(operation.id, resolve)
      running.child.send({ kind: 'operation', operation })
    })
  }

  /** Kills a site with SIGKILL and restarts it after `downtimeMs`. */
  kill(site: SiteName, downtimeMs: number): void {
    const running = this.#processes.get(site)
    if (running === undefined || !running.child.isReady) return
    this.kills += 1
    running.child.kill()
    setTimeout(() => {
      if (!this.#stopping) void this.#start(site).catch(() => {})
    }, downtimeMs)
  }

  cut(sites: readonly SiteName[]): void {
    this.#cut.clear()
    for (const site of sites) this.#cut.add(site)
    for (const [site, { child }] of this.#processes) child.send({ kind: 'network', cut: this.#cut.has(site) })
  }

  /** Returns the contents of all sites, or undefined if a site is unavailable. */
  async dump(): Promise<readonly SiteDump[] | undefined> {
    const number = ++this.#dumps
    const dumps = await Promise.all(
      SITES.map((site) => {
        const running = this.#processes.get(site)
        if (running === undefined || !running.child.isReady) return undefined
        return new Promise<SiteDump | undefined>((resolve) => {
          running.dumps.set(number, resolve)
          running.child.send({ kind: 'dump', number })
        })
      }),
    )
    return dumps.every((dump) => dump !== undefined) ? (dumps as SiteDump[]) : undefined
  }

  async stop(): Promise<void> {
    this.#stopping = true
    await Promise.all([...this.#processes.values()].map(({ child }) => child.stop(STOP_MS)))
  }

  /** Starts the process of a site, and resolves when the site is ready. */
  #start(site: SiteName): Promise<void> {
    const running: SiteProcess = {
      child: new Child(PROGRAM, this.#fail),
      inFlight: new Map(),
      dumps: new Map(),
    }
    this.#processes.set(site, running)
    return new Promise((resolve) => {
      running.child.start({
        name: site,
        config: this.#config(site, this.#ports[site] ?? 0),
        onMessage: (message) => {
          if (message.kind === 'answer') {
            const { id, done, error = '' } = message
            running.inFlight.get(id)?.(
              done === undefined ? { kind: 'failed', error } : { kind: 'done', done },
            )
            running.inFlight.delete(id)
          } else if (message.kind === 'dumped') {
            running.dumps.get(message.number)?.(message.dump)
            running.dumps.delete(message.number)
          } else {
            this.#introduce(site, running, message.port)
            resolve()
          }
        },
        onEnd: () => {
          for (const answer of running.inFlight.values()) answer({ kind: 'unanswered' })
          for (const answer of running.dumps.values()) answer(undefined)
        },
      })
    })
  }

  /** Sends the network state to a newly started site, and the updated list of ports to all sites. */
  #introduce(site: SiteName, { child }: SiteProcess, port: number): void {
    this.#ports[site] = port
    if (this.#cut.has(site)) child.send({ kind: 'network', cut: true })
    for (const other of this.#processes.values()) other.child.send({ kind: 'peers', ports: this.#ports })
  }
}
