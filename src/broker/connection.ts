import { setMaxListeners } from 'node:events'
import { orAbort } from '../core/abort.ts'
import type { Clock } from '../core/clock.ts'
import type { Log } from '../core/log.ts'
import { type Alarm, after, within } from '../core/timer.ts'
import { brokerUnavailable } from './unavailable.ts'

/** Calls fail after this time without a connection, so that the log shows a wrong address within a second or two. */
const READY_MS = 1_000

interface Outage {
  reason: unknown
  isLogged: boolean
  readonly alarm: Alarm
  readonly over: Promise<void>
  readonly end: () => void
}

export interface ConnectionOptions {
  readonly broker: string
  /** `host:port` without user and password. Undefined if the driver does not tell. */
  readonly address: () => string | undefined
  readonly clock: Clock
  readonly log: Log
}

/**
 * The state of the application's connection, as the driver's events report it. The driver reconnects; this object logs
 * each outage with its address and reason, and lets calls fail early instead of waiting for the driver's own timeout.
 */
export class BrokerConnection {
  readonly #options: ConnectionOptions
  #lost = newSignal()
  #outage: Outage | undefined

  constructor(options: ConnectionOptions) {
    this.#options = options
  }

  /** Broker and address, for errors. */
  get label(): string {
    const { broker, address } = this.#options
    const known = address()
    return known === undefined ? broker : `${broker} at ${known}`
  }

  /** Fires if the present connection is lost. Each connection has its own signal. */
  get lost(): AbortSignal {
    return this.#lost.signal
  }

  /** Reports that there is no connection. May be called again as soon as the reason is known. */
  down(reason?: unknown): void {
    this.#outage ??= this.#begin()
    if (reason === undefined || this.#outage.reason !== undefined) return
    this.#outage.reason = reason
    this.#report(this.#outage)
  }

  /** Reports that the driver has connected. */
  up(): void {
    const outage = this.#outage
    if (outage === undefined) return
    this.#outage = undefined
    this.#lost = newSignal()
    outage.alarm.cancel()
    outage.end()
    if (outage.isLogged) this.#options.log.info('connected to the broker again', this.#fields())
  }

  /**
   * Resolves if there is a connection.
   * @throws BROKER_UNAVAILABLE with the reason if the driver has not connected after a second; the signal's reason if it fires first
   */
  async ready(signal: AbortSignal): Promise<void> {
    const outage = this.#outage
    if (outage === undefined) return
    await within(this.#options.clock, READY_MS, orAbort(outage.over, signal), () => this.#error(outage))
  }

  /** Stops the observation. */
  close(): void {
    this.#outage?.alarm.cancel()
  }

  #begin(): Outage {
    let end!: () => void
    const over = new Promise<void>((resolve) => {
      end = resolve
    })
    const alarm = after(this.#options.clock, READY_MS, () => this.#report(outage), { idle: true })
    const outage: Outage = { reason: undefined, isLogged: false, alarm, over, end }
    this.#lost.abort(new Error('the connection was lost'))
    return outage
  }

  #report(outage: Outage): void {
    outage.isLogged = true
    outage.alarm.cancel()
    const error = this.#error(outage)
    this.#options.log.warn('no connection to the broker; the driver keeps trying', {
      ...this.#fields(),
      error,
    })
  }

  #error({ reason }: Outage): Error {
    const cause = reason ?? new Error(`no connection after ${READY_MS} ms`)
    return brokerUnavailable(this.label, cause)
  }

  #fields() {
    return { broker: this.#options.broker, address: this.#options.address() }
  }
}

function newSignal(): AbortController {
  const controller = new AbortController()
  setMaxListeners(0, controller.signal) // one listener for each subscription
  return controller
}
