/**
 * The entry point of a service process. The supervisor sends the service's name and configuration over IPC.
 */
import { failpoints } from './fault-hooks.ts'
import { startHoldfast } from './holdfast/start.ts'
import { openNaiveDatabase } from './naive/database.ts'
import { startNaive } from './naive/start.ts'
import { crash } from './process/crash.ts'
import { runAsChild } from './process/program.ts'
import { faultyFetch } from './saga/network.ts'
import { pauser } from './saga/pause.ts'
import { startSaga } from './saga/start.ts'
import type { DatabaseAddress } from './shared/database.ts'
import type { ServiceName } from './shared/domain.ts'
import type { FaultRates, FaultReport } from './shared/faults.ts'
import { faultyTransport } from './shared/faulty-transport.ts'
import { type Request, serve } from './shared/http.ts'
import { type KafkaAddress, openKafkaQueue } from './shared/kafka-queue.ts'
import { openQueue } from './shared/queue.ts'
import { chance } from './shared/random.ts'
import type { Service } from './shared/service.ts'
import type { Version } from './version.ts'

export interface ServiceConfig {
  readonly service: ServiceName
  readonly version: Version
  readonly database: DatabaseAddress
  readonly queue: DatabaseAddress
  /** If set, the services use Kafka instead of `queue`. */
  readonly kafka?: KafkaAddress | undefined
  readonly seed: number
  /** Starts at 1 and increases with each restart. */
  readonly incarnation: number
  readonly faults: FaultRates
  /** The keys of the orders during which a process must pause. See `ordersToPauseIn`. */
  readonly pauseIn: readonly string[]
  /** The failpoint at which this process crashes. See `RunOptions.killAt`. */
  readonly killAt: string | undefined
  /**
   * True if a proxy cuts database connections, so that the service does not need to simulate commit faults.
   */
  readonly proxyCutsCommits: boolean
}

/** The IPC messages from a service to the supervisor. */
export type ServiceMessage =
  | { readonly kind: 'ready'; readonly port: number }
  | { readonly kind: 'in-flight'; readonly count: number | null }
  | { readonly kind: 'fault'; readonly fault: FaultReport }
  /** Requests permission to pause. See `Pause`. */
  | { readonly kind: 'may-pause'; readonly key: string; readonly forced: boolean }
  /** Reports that the process has resumed after a pause and sent its delayed request. */
  | { readonly kind: 'paused'; readonly key: string }

/** The IPC messages from the supervisor to a service. */
export type ServiceCommand =
  | { readonly kind: 'in-flight' }
  | { readonly kind: 'address'; readonly service: ServiceName; readonly url: string }
  | { readonly kind: 'may-pause'; readonly key: string; readonly granted: boolean }

runAsChild<ServiceConfig, ServiceCommand, ServiceMessage>(async (config, parent) => {
  const { service, seed, incarnation, faults } = config
  const report = (fault: FaultReport): void => parent.send({ kind: 'fault', fault })

  // Half of the simulated connection losses occur before the commit, and half after it.
  let commits = 0
  const losesCommit = (rateFactor: number): 'before' | 'after' | undefined => {
    const drawn = chance(seed, service, incarnation, 'commit', commits++)
    if (drawn >= rateFactor * faults.loseCommit) return undefined
    const when = drawn < (rateFactor * faults.loseCommit) / 2 ? 'before' : 'after'
    report({ kind: 'commit', detail: `connection lost ${when} the commit` })
    return when
  }

  // Only idempotent requests lose responses. The choice depends on the seed, the key and the attempt number.
  const attemptsByKey = new Map<string, number>()
  const losesAnswer = ({ headers }: Pick<Request, 'headers'>): boolean => {
    const key = headers['idempotency-key']
    if (key === undefined) return false
    const attempt = Number(headers.attempt ?? (attemptsByKey.get(String(key)) ?? 0) + 1)
    attemptsByKey.set(String(key), attempt)
    const lost = chance(seed, 'answer', String(key), String(attempt)) < faults.loseHttpAnswer
    if (lost) report({ kind: 'http-answer', detail: String(key) })
    return lost
  }

  const addresses = new Map<string, string>()
  parent.onCommand((command) => {
    if (command.kind === 'address') addresses.set(command.service, command.url)
  })
  const pause = pauser(parent, config.kafka ? [config.database] : [config.database, config.queue])

  const queue = await (config.kafka ? openKafkaQueue(config.kafka) : openQueue(config.queue))
  const broker = faultyTransport(queue.broker, faults, seed, report)
  const running = await start()

  async function start(): Promise<Service> {
    const { version, database } = config
    if (version.name === 'naive') {
      return startNaive(service, {
        broker,
        query: await openNaiveDatabase(database, () => losesCommit(1)),
      })
    }
    const given = { database, broker, losesCommit: config.proxyCutsCommits ? undefined : losesCommit }
    if (version.name === 'holdfast') return startHoldfast(service, { ...given, without: version.without })
    const fetch = faultyFetch({
      addressOf: (name) => addresses.get(name),
      faults,
      seed,
      incarnation,
      report,
      pause,
      pauseIn: config.pauseIn,
    })
    return startSaga(service, { ...given, without: version.without, fetch })
  }

  if (config.killAt !== undefined) failpoints.arm(config.killAt, crash, { skip: 1 })
  const { routes, handlers = {} } = running
  const { port } = await serve(routes, { losesAnswer, handlers })

  /**
   * Counts the service's unfinished work. Returns Infinity if the count fails, which can happen because
   * injected faults also affect these queries.
   */
  async function countInFlight(): Promise<number> {
    try {
      return (await running.inFlight()) + (await queue.unread(service))
    } catch {
      return Number.POSITIVE_INFINITY
    }
  }

  parent.onCommand(async ({ kind }) => {
    if (kind === 'in-flight') parent.send({ kind, count: await countInFlight() })
  })
  parent.send({ kind: 'ready', port })

  return async () => {
    await running.stop()
    await queue.close()
  }
})
