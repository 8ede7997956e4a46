import { Child, programOf } from '../process/child.ts'
import type { ServiceCommand, ServiceConfig, ServiceMessage } from '../service.ts'
import type { ServiceName } from '../shared/domain.ts'
import { type Orders, type Pausable, Pauses } from './pauses.ts'
import type { Timeline } from './timeline.ts'

const PROGRAM = programOf(import.meta.url, '../service')
const STOP_MS = 1_500

type ServiceProcess = Child<ServiceConfig, ServiceCommand, ServiceMessage>

/** One instance of a service. Each restart replaces its process. */
interface Instance {
  readonly service: ServiceName
  child?: ServiceProcess
  pausable?: Pausable
  /** The URL at which the instance listens, or undefined while it is down. */
  url: string | undefined
  readonly questions: ((inFlight: number) => void)[]
}

/** Starts the service processes of one run, restarts them after kills, and tracks their addresses. */
export class Processes {
  readonly #config: (service: ServiceName, incarnation: number) => ServiceConfig
  readonly #timeline: Timeline
  readonly #pauses: Pauses
  readonly #instances: readonly Instance[]
  #spare: ServiceProcess | undefined
  /** The counter with which the method `url` selects the processes in turn. */
  #turn = 0
  #failure: Error | undefined
  /** Rejects if a service fails to start or exits unexpectedly. Never resolves. */
  readonly failed: Promise<never>
  #fail!: (error: Error) => void

  /**
   * @param services one entry for each process; a service may have several
   * @param ended the finished orders; a paused process is resumed when its order has finished
   */
  constructor(
    services: readonly ServiceName[],
    config: (service: ServiceName, incarnation: number) => ServiceConfig,
    timeline: Timeline,
    ended: Orders,
  ) {
    this.#pauses = new Pauses(timeline, ended)
    this.#instances = services.map((service) => ({ service, url: undefined, questions: [] }))
    this.#config = config
    this.#timeline = timeline
    this.failed = new Promise((_, reject) => {
      this.#fail = reject
    })
    this.failed.catch((error: Error) => {
      this.#failure = error
    })
  }

  get count(): number {
    return this.#instances.length
  }

  /** Starts all processes and waits until they listen. */
  async start(): Promise<void> {
    await Promise.race([Promise.all(this.#instances.map((one) => this.#start(one, 1))), this.failed])
  }

  /** Returns the URL of one of the service's processes (round robin), or undefined if all are down. */
  url(service: ServiceName): string | undefined {
    const urls = this.#instances.flatMap((one) => (one.service === service ? (one.url ?? []) : []))
    return urls[this.#turn++ % urls.length]
  }

  isReady(index: number): boolean {
    const child = this.#instances[index]?.child
    return child?.isReady === true && !child.isKilled
  }

  /** @param index from 0 to `count` - 1 */
  kill(index: number): void {
    const { child, service } = this.#instances[index] as Instance
    // Do not kill any process of a service while one of its processes is paused. The paused process and the
    // process that takes over must both finish their work.
    const isPausing = this.#instances.some(
      (one) => one.service === service && one.pausable !== undefined && this.#pauses.isPaused(one.pausable),
    )
    // Do not kill a process that is still starting. It has no work to lose, and repeated kills could prevent
    // it from ever becoming ready.
    if (child?.isReady && !isPausing) child.kill()
  }

  /** Counts the unfinished work of all services. Returns Infinity while a process is down or paused. */
  async inFlight(): Promise<number> {
    if (this.#pauses.count > 0) return Number.POSITIVE_INFINITY
    const counts = await Promise.all(this.#instances.map(askInFlight))
    return counts.reduce((a, b) => a + b, 0)
  }

  /** Stops all processes. A process that does not exit within `STOP_MS` is killed. */
  async stop(): Promise<void> {
    await Promise.all([...this.#instances.map(({ child }) => child?.stop(STOP_MS)), this.#spare?.stop(0)])
    if (this.#failure !== undefined) throw this.#failure
  }

  /** Starts a process for the instance. Resolves when that process, or a replacement, is listening. */
  #start(instance: Instance, incarnation: number): Promise<void> {
    const { service, questions } = instance
    const child = this.#spare ?? this.#spawn()
    instance.child = child
    const pausable = this.#pausable(instance, child)
    instance.pausable = pausable
    const ready = new Promise<void>((resolve) => {
      child.start({
        name: `the ${service} service`,
        config: this.#config(service, incarnation),
        onMessage: (message) => {
          if (message.kind === 'ready') {
            instance.url = `http://127.0.0.1:${message.port}`
            this.#exchangeAddresses(instance)
            if (incarnation > 1) this.#timeline.add('up', service)
            resolve()
          } else if (message.kind === 'in-flight') {
            questions.shift()?.(message.count ?? Number.POSITIVE_INFINITY) // JSON encodes Infinity as null
          } else if (message.kind === 'may-pause') {
            const { key, forced } = message
            void this.#pauses.ask(pausable, {
              service,
              key,
              forced,
              answer: (granted) => child.send({ kind: 'may-pause', key, granted }),
            })
          } else if (message.kind === 'paused') {
            this.#pauses.finish(pausable, message.key)
          } else {
            this.#timeline.add(message.fault.kind, service, message.fault.detail)
          }
        },
        onEnd: (killed) => {
          for (const answer of questions.splice(0)) answer(Number.POSITIVE_INFINITY)
          instance.url = undefined
          if (!killed) return
          this.#timeline.add('kill', service)
          void this.#start(instance, incarnation + 1).then(resolve)
        },
      })
    })
    // Keep a spare process loaded, so that recovery after a kill does not include the start-up time of Node.
    this.#spare = this.#spawn()
    return ready
  }

  #pausable(instance: Instance, child: ServiceProcess): Pausable {
    return {
      isAlive: () => child.isReady,
      hasSuccessor: () =>
        this.#instances.some(
          (other) =>
            other !== instance &&
            other.service === instance.service &&
            other.pausable?.isAlive() &&
            !this.#pauses.isPaused(other.pausable),
        ),
      wake: () => child.resume(),
    }
  }

  /** Exchanges addresses between a newly started instance and all other instances. */
  #exchangeAddresses(instance: Instance): void {
    for (const other of this.#instances) {
      if (instance.url !== undefined)
        other.child?.send({ kind: 'address', service: instance.service, url: instance.url })
      if (other.url !== undefined)
        instance.child?.send({ kind: 'address', service: other.service, url: other.url })
    }
  }

  #spawn(): ServiceProcess {
    return new Child(PROGRAM, this.#fail)
  }
}

function askInFlight({ child, url, questions }: Instance): Promise<number> {
  if (child === undefined || url === undefined) return Promise.resolve(Number.POSITIVE_INFINITY)
  return new Promise((resolve) => {
    questions.push(resolve)
    child.send({ kind: 'in-flight' })
  })
}
