import { setTimeout as sleep } from 'node:timers/promises'
import type { FaultRates, FaultReport } from '../shared/faults.ts'
import { chance } from '../shared/random.ts'
import type { Pause } from './pause.ts'

export interface NetworkOptions {
  /** Returns the current URL of a service, or undefined if it is unknown. */
  readonly addressOf: (service: string) => string | undefined
  readonly faults: FaultRates
  readonly seed: number
  readonly incarnation: number
  readonly report: (fault: FaultReport) => void
  readonly pause: Pause
  /** The keys of the orders during which a process must pause. Other pauses happen at random. */
  readonly pauseIn: readonly string[]
}

const RETRY_MS = 25
/** The time limit for delivering a request. It is much longer than the restart of a killed service. */
const DELIVERY_TIMEOUT_MS = 30_000

/**
 * Returns a `fetch` that resolves service names (`http://payment/charge`) and delays or duplicates requests.
 *
 * It may also pause the process just before a status update. The process has already checked its lease at
 * that point, so it sends the update after the pause, although another process has taken over the saga.
 */
export function faultyFetch(options: NetworkOptions): typeof fetch {
  const { addressOf, faults, seed, incarnation, report, pause, pauseIn } = options
  let requests = 0
  return async (input, init) => {
    const { hostname, pathname } = new URL(String(input))
    const number = requests++
    const draw = (what: string): number => chance(seed, 'network', incarnation, number, what)
    const happens = (kind: 'duplicate' | 'delay', rate: number): boolean => {
      if (draw(kind) >= rate) return false
      report({ kind, detail: `${hostname}${pathname}` })
      return true
    }
    const send = async (request = init): Promise<Response> => {
      const base = addressOf(hostname)
      if (base === undefined) throw new Error(`the ${hostname} service is down`)
      return fetch(new URL(pathname, base), request)
    }
    if (happens('delay', faults.delay)) {
      const { signal } = init ?? {}
      await sleep(draw('how long') * faults.maxDelayMs, undefined, signal ? { signal } : {})
    }
    const key = trackedOrderKey(hostname, pathname)
    if (key !== undefined) {
      const forced = pauseIn.includes(key) && isFirstStatus(init)
      const answered = forced || draw('pause') < faults.pause ? await pause({ key, forced }) : undefined
      // Ignore the abort signal, to simulate a request that is already on the network and cannot be
      // cancelled.
      if (answered !== undefined)
        return retryUntilDelivered(() => send({ ...init, signal: null })).finally(answered)
    }
    const response = await send()
    if (happens('duplicate', faults.duplicate)) {
      setTimeout(() => {
        send().then(
          ({ body }) => body?.cancel(),
          () => {},
        )
      }, draw('how late') * faults.maxDelayMs)
    }
    return response
  }
}

/** Returns the order's idempotency key if the request is a status update for the tracking page. */
function trackedOrderKey(hostname: string, pathname: string): string | undefined {
  return hostname === 'delivery' ? /([^/.]*)[^/]*$/.exec(pathname)?.[1] : undefined
}

/**
 * Returns true if the request sets the first status, "received". Every order gets another status later, so a
 * delayed write of "received" is always wrong.
 */
function isFirstStatus(request: RequestInit | undefined): boolean {
  return (JSON.parse(String(request?.body)) as { says?: unknown }).says === 'received'
}

/** Retries a request until the response has a status below 500, as a retrying proxy would. */
async function retryUntilDelivered(send: () => Promise<Response>): Promise<Response> {
  const untilMs = performance.now() + DELIVERY_TIMEOUT_MS
  for (;;) {
    try {
      const response = await send()
      if (response.status < 500) return response
      await response.body?.cancel()
    } catch {
      // The service is down, or the response was lost.
    }
    if (performance.now() > untilMs)
      throw new Error(`could not deliver the request within ${DELIVERY_TIMEOUT_MS} ms`)
    await sleep(RETRY_MS)
  }
}
