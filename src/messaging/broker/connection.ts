import { setMaxListeners } from 'node:events'
import type { Log } from '../../core/diagnostics/log.ts'
import { orAbort } from '../../core/time/abort.ts'
import type { Clock } from '../../core/time/clock.ts'
import { deferred } from '../../core/time/deferred.ts'
import { type Alarm, after, within } from '../../core/time/timer.ts'
import { brokerUnavailable } from './unavailable.ts'

/** How long a call waits for a connection. The wait is short, so that a wrong address is reported quickly. */
const READY_MS = 1_000

interface Outage {
  reason: unknown
  isLogged: boolean
  readonly alarm: Alarm
  readonly ended: Promise<void>
  readonly end: () => void
}

interface ConnectionOptions {
  readonly broker: string
  /** Returns `host:port` without credentials, or undefined if the driver does not expose the address. */
  readonly address: () => string | undefined
  readonly clock: Clock
  readonly log: Log
  /** The broker's connections to the same server. If several fail together, the outage is logged only once. */
  readonly siblings?: Set<BrokerConnection> | undefined
}

/**
 * Tracks the driver's connection state. Logs each outage, and makes calls fail early during the outage.
 * Reconnecting is left to the driver.
 */
export class BrokerConnection {
  readonly #options: ConnectionOptions
  #lost = newController()
  #outage: Outage | undefined

  constructor(options: ConnectionOptions) {
    this.#options = options
    options.siblings?.add(this)
  }

  /** The broker's name and address, for error messages. */
  get label(): string {
    const { broker, address } = this.#options
    const known = address()
    return known === undefined ? broker : `${broker} at ${known}`
  }

  /** Aborted when the current connection is lost. A new signal is created after each reconnect. */
  get lost(): AbortSignal {
    return this.#lost.signal
  }

  /** Records that the driver is disconnected. Call it again if the reason becomes known later. */
  down(reason?: unknown): void {
    this.#outage ??= this.#beginOutage()
    if (reason === undefined || this.#outage.reason !== undefined) return
    this.#outage.reason = reason
    this.#report(this.#outage)
  }

  /** Records that the driver has connected. */
  up(): void {
    const outage = this.#outage
    if (outage === undefined) return
    this.#outage = undefined
    this.#lost = newController()
    outage.alarm.cancel()
    outage.end()
    if (outage.isLogged) this.#options.log.info('reconnected to the broker', this.#fields())
  }

  /**
   * Waits until the driver is connected.
   * @throws BROKER_UNAVAILABLE if the driver does not connect within `READY_MS`
   * @throws the signal's reason if the signal is aborted first
   */
  async ready(signal: AbortSignal): Promise<void> {
    const outage = this.#outage
    if (outage === undefined) return
    await within(this.#options.clock, READY_MS, orAbort(outage.ended, signal), () => this.#error(outage))
  }

  /** Cancels the timer that would log the current outage. */
  close(): void {
    this.#outage?.alarm.cancel()
  }

  #beginOutage(): Outage {
    const { promise: ended, resolve: end } = deferred<void>()
    const alarm = after(this.#options.clock, READY_MS, () => this.#report(outage), { idle: true })
    const outage: Outage = { reason: undefined, isLogged: false, alarm, ended, end }
    this.#lost.abort(new Error('the connection was lost'))
    return outage
  }

  #report(outage: Outage): void {
    outage.alarm.cancel()
    for (const other of this.#options.siblings ?? []) if (other !== this && other.#outage?.isLogged) return
    outage.isLogged = true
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

function newController(): AbortController {
  const controller = new AbortController()
  setMaxListeners(0, controller.signal) // one listener for each subscription
  return controller
}
