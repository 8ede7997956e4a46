/**
 * Turns a second run of the user's command into a *copy* of the application, to which a search can send recorded calls.
 * The adapter pauses the command at a chosen point, called the *entry* (see `StopCondition`). Each process is in one of
 * three phases:
 *
 * - `running`: the application runs as usual, but requests and operations cannot reach outside services.
 * - `serving`: this process has reached the entry, and serves the requests of the search on a new port. Other requests
 *   and operations wait forever, and the timers that were set before do not fire. Tests therefore neither continue nor
 *   time out, and pollers stop.
 * - `paused`: another process is serving. Timers do not fire.
 *
 * The last two phases end when the `holdfast` process kills this process.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { Socket as UdpSocket } from 'node:dgram'
import { once } from 'node:events'
import http from 'node:http'
import { syncBuiltinESMExports } from 'node:module'
import type { AddressInfo, Server } from 'node:net'
import { buffer } from 'node:stream/consumers'
import timers from 'node:timers'
import promises from 'node:timers/promises'
import { toPlainValue, withBody } from '../../../race/oracle/plain-value.ts'
import { EARLIEST, LANE_HEADER, type Lane, type StopCondition } from '../../model.ts'
import { hooks, OPERATION } from '../../operation.ts'
import { fits, isAsset, requestOf } from '../../protocols/requests.ts'
import { type Adapter, forever, wrap } from './adapter.ts'
import { acceptControls } from './controls.ts'
import { watchHono } from './hono.ts'
import { currentLane, noteLanes } from './lanes.ts'
import { watchOutside } from './outside-services.ts'
import { type Arrival, handleWith, operationKeys, servers, watchServers } from './servers.ts'

/** How long to wait after a server starts to listen. The application may still be preparing its database. */
const LISTENING_MS = 500
const { setTimeout: delay } = promises

export function awaitEntry(adapter: Adapter, entry: StopCondition): void {
  const { channel, handlers } = adapter
  const context = new AsyncLocalStorage<'call' | 'search'>()
  const responses = new AsyncLocalStorage<http.ServerResponse>()
  const operations = new Map<string, () => unknown>()
  let phase: 'running' | 'serving' | 'paused' = 'running'
  let server: Server | undefined
  const isEarliest = entry.script === EARLIEST.script
  /** The number of requests and operations of the search that are in flight. */
  let searching = 0
  /** The number of requests so far that have matched `entry.request`. */
  let occurrences = 0

  /**
   * Handles an uncaught error by answering the current request with status 500. Express 4 never answers if an async
   * handler throws. In production, that error would end the process, but the search needs the process to go on.
   */
  const failRequest = async (): Promise<void> => {
    const response = responses.getStore()
    if (response === undefined || response.writableEnded) return
    // The handler may still respond, if the error came from a promise that it does not await. So wait until the request
    // has stopped sending SQL.
    await channel.call('silence').catch(() => {})
    if (response.writableEnded) return
    response.statusCode = 500
    response.end('the request has ended with an uncaught error')
  }

  const stop = (next: typeof phase): void => {
    phase = next
    for (const event of ['uncaughtException', 'unhandledRejection'])
      process.removeAllListeners(event).on(event, failRequest)
    wrap(
      UdpSocket.prototype,
      'send',
      (_, __, args) => typeof args.at(-1) === 'function' && process.nextTick(args.at(-1)),
    )
  }

  // The search sends its requests to this extra server, which passes them on. The application's own port would not do,
  // because it may use TLS, or a test may have closed it.
  const door = http.createServer({ keepAliveTimeout: 0 }, (request, response) => {
    searching += 1
    response.once('close', () => (searching -= 1))
    const lane = (request.headers[LANE_HEADER] ?? 'own') as Lane
    delete request.headers[LANE_HEADER]
    const handle = () =>
      responses.run(response, () => context.run('search', () => server?.emit('request', request, response)))
    handleWith(currentLane, lane, { request, response, handle })
  })
  handlers.run = async ({ key, lane }: { key: string; lane: Lane }) => {
    const run = () => context.run('search', withBody, operations.get(key) as () => unknown)
    searching += 1
    try {
      return toPlainValue(await currentLane.run(lane, run))
    } finally {
      searching -= 1
    }
  }
  handlers.pause = () => {
    stop('paused')
    void channel.call('arrive')
  }

  /** Pauses the application if it has reached the stop condition. Returns true if it is still running. */
  const continues = (): boolean => {
    const hasServer = server !== undefined || (entry.request === undefined && entry.server === undefined)
    const hasOperations = entry.operations.every((key) => operations.has(key))
    const hasScript = isEarliest || adapter.script() === entry.script
    if (phase === 'running' && hasScript && hasServer && hasOperations) {
      stop('serving')
      if (operations.size > 0 || entry.occurrence !== undefined) noteLanes(adapter)
      void once(door.listen(0, '127.0.0.1'), 'listening').then(() =>
        channel.call('arrive', (door.address() as AddressInfo).port),
      )
    }
    return phase === 'running'
  }

  watchOutside(adapter, (target) => {
    if (phase === 'running') return context.getStore() === 'call'
    channel.notify('outside', target)
    return true
  })
  /**
   * Pauses at this request, which the application never receives. Sends the request to the `holdfast` process, which
   * saves the current rows before it replies.
   */
  const pauseAt = async (arrival: Arrival): Promise<void> => {
    const body = arrival.body ?? (await buffer(arrival.request))
    await channel.call('request', requestOf(arrival.request, body))
    server = arrival.server
    continues()
  }
  const arrives = (arrival: Arrival) => {
    // During a search, a handler may call a test's stub server in this process. Allow that request.
    if (arrival.server === door || searching > 0) return arrival.handle()
    if (arrival.isInjected && context.getStore() !== undefined) return arrival.handle()
    const isWanted =
      phase === 'running' &&
      (isEarliest || (adapter.script() === entry.script && fits(arrival.request, entry.request)))
    if (isWanted && entry.occurrence === undefined) server = arrival.server
    else if (isWanted && !isAsset(arrival.request) && ++occurrences === entry.occurrence)
      return void pauseAt(arrival)
    if (continues()) handleWith(context, 'call', arrival)
  }
  watchHono(arrives, () => context.getStore() !== undefined)
  watchServers(arrives, async () => {
    const listening = servers[entry.server ?? -1]
    if (listening === undefined || phase !== 'running') return
    await delay(LISTENING_MS)
    server ??= listening
    continues()
  })
  const keyOf = operationKeys()
  hooks[OPERATION] = async (name, run) => {
    if (context.getStore() !== undefined) return run()
    if (phase === 'running' && adapter.script() === entry.script) {
      const key = keyOf(entry.script, name)
      // Save the current rows for this operation. The recorded rows would not work, because `run` may refer
      // to newly generated ids.
      await channel.call('operation', key)
      operations.set(key, run)
    }
    return continues() ? context.run('call', run) : forever()
  }
  gateTimers(() => phase)
  acceptControls(adapter)
}

/**
 * Patches the timers, so that a paused test neither continues nor times out. A timer does not fire if `phase` has
 * changed since the timer was set, or if the phase is `paused`.
 */
function gateTimers(phase: () => string): void {
  const gate =
    (set = phase()) =>
    () =>
      set === phase() && set !== 'paused'
  for (const holder of [globalThis, timers])
    for (const name of ['setTimeout', 'setInterval'])
      wrap(holder, name, (set, _, [callback, ...rest]) => {
        const fires = gate()
        return set(
          function gated(this: unknown, ...args: unknown[]) {
            if (fires()) callback.apply(this, args)
          },
          ...rest,
        )
      })
  wrap(promises, 'setInterval', async function* gated(set, _, args) {
    const fires = gate()
    for await (const value of set(...args)) yield fires() ? value : forever()
  })
  wrap(promises, 'setTimeout', (set, _, args) => {
    const fires = gate()
    return set(...args).then((value: unknown) => (fires() ? value : forever()))
  })
  syncBuiltinESMExports()
}
