/**
 * This part of the agent is active during the second run of the user's command. It pauses the application at
 * a chosen point, called the entry (see `StopCondition`). Searches then run inside the paused application.
 * Each process is in one of three phases:
 *
 * - `running`: the application runs as usual, but requests and operations cannot reach outside services.
 * - `hosting`: this process has reached the entry, and only the search runs. Other requests and operations
 *   wait forever and timers do not fire. Tests therefore neither continue nor time out, and pollers stop.
 * - `paused`: another process is hosting. Timers do not fire, and the PostgreSQL connections are closed.
 *
 * The last two phases end when the `holdfast` process kills this process.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { Socket as UdpSocket } from 'node:dgram'
import { createRequire } from 'node:module'
import type { Server } from 'node:net'
import { join } from 'node:path'
import timers from 'node:timers'
import promises from 'node:timers/promises'
import { installVirtualGlobals } from '../../race/sandbox/virtual-globals.ts'
import { currentTask } from '../../race/scheduler/task.ts'
import type { DatabaseState } from '../database-state.ts'
import {
  databaseName,
  type HuntScenario,
  OWN_SESSION,
  type RemedySearch,
  requestShape,
  type Search,
  type StopCondition,
} from '../model.ts'
import { hooks, OPERATION } from '../operation.ts'
import { type Agent, type Any, forever, wrap } from './agent.ts'
import { Driver, databaseAddressOf } from './driver.ts'
import { watchOutside } from './outside-services.ts'
import type { RecordedOperation, Searcher } from './searcher.ts'
import { handleWith, operationKeys, servers, watchServers } from './servers.ts'

/** How long to wait after a server starts to listen. The application may still be preparing its database. */
const LISTENING_MS = 500
const QUIET_MS = 30
const QUIET_POLLS = 200
const { setTimeout: delay } = promises

export function awaitEntry(agent: Agent, entry: StopCondition): void {
  const { channel, handlers, settings } = agent
  const context = new AsyncLocalStorage<'call' | 'search'>()
  const operations = new Map<string, RecordedOperation>()
  const blocked = new Set<string>()
  let phase: 'running' | 'hosting' | 'paused' = 'running'
  let server: Server | undefined
  let searched: string | undefined
  let statements = 0
  let lastClient: Any

  const driver = new Driver(agent, {
    // Mark the session so that `WriteGuard` allows its writes. Setting PGOPTIONS is not enough, because a
    // client's own `options` override it.
    connecting({ connectionParameters }) {
      connectionParameters.options = `${connectionParameters.options ?? ''} ${OWN_SESSION}`
    },
    query(client, _, send) {
      if (phase === 'paused') return forever()
      statements += 1
      lastClient = client
      if (searched === undefined || databaseName(client) === searched) return send()
      blocked.add(`the database ${databaseName(client)}`)
      throw new Error('holdfast hunt blocked this query, because a search can use only one database')
    },
  })

  /** Returns a client for the application's database. This works even if its pool has not connected yet. */
  const findClient = async (): Promise<Any> => {
    const pools = driver.pools.filter(({ ending }) => !ending)
    const clients = pools.map((pool) => new pool.Client(pool.options))
    const client =
      clients.at(-1) ?? lastClient ?? new (createRequire(join(settings.root, 'package.json'))('pg').Client)()
    if (!(await driver.admit(client))) throw new Error(`the database ${databaseName(client)} does not exist`)
    return client
  }

  const untilQuiet = async (): Promise<void> => {
    for (let polls = 0, seen = -1; polls < QUIET_POLLS; polls += 1) {
      if (seen === statements && [...driver.clients].every((client) => client.readyForQuery)) return
      seen = statements
      await delay(QUIET_MS)
    }
  }

  const stop = (next: typeof phase): void => {
    phase = next
    for (const event of ['uncaughtException', 'unhandledRejection'])
      process.removeAllListeners(event).on(event, () => {})
    for (const client of driver.clients) client.removeAllListeners('notification')
    wrap(
      UdpSocket.prototype,
      'send',
      (_, __, args) => typeof args.at(-1) === 'function' && process.nextTick(args.at(-1)),
    )
  }

  const host = async (): Promise<void> => {
    const client = await findClient().catch((error: Error) => error)
    let searcher: Searcher | undefined
    handlers.search = (search: Search) =>
      context.run('search', async () => {
        if (client instanceof Error) throw client
        if (searcher === undefined) {
          const { Searcher } = await import('./searcher.ts')
          await untilQuiet()
          searched = databaseName(client)
          searcher = new Searcher({ store: await storeOf(client, driver.pools), server, operations, blocked })
        }
        return searcher.search(search)
      })
    handlers.remedy = (search: RemedySearch) => context.run('search', () => searcher?.remedy(search))
    handlers.observe = (scenario: HuntScenario) => context.run('search', () => searcher?.observe(scenario))
    await channel.call('arrive')
  }

  /** Pauses the application if it has reached the stop condition. Returns true if it is still running. */
  const continues = (): boolean => {
    const hasServer = server !== undefined || (entry.request === undefined && entry.server === undefined)
    if (
      phase === 'running' &&
      agent.script() === entry.script &&
      hasServer &&
      entry.operations.every((key) => operations.has(key))
    ) {
      stop('hosting')
      void host()
    }
    return phase === 'running'
  }

  handlers.pause = () => {
    stop('paused')
    for (const client of driver.clients) {
      client.connection.removeAllListeners().on('error', () => {})
      client.connection.stream.destroy()
    }
    void channel.call('arrive')
  }

  watchOutside(settings.allow, (target) => {
    if (phase === 'running') return context.getStore() === 'call'
    if (context.getStore() === 'search') blocked.add(target)
    return true
  })
  watchServers(
    (arrival) => {
      if (context.getStore() === 'search') return arrival.handle()
      if (arrival.isInjected && context.getStore() === 'call') return arrival.handle()
      // During a search, a handler may call a test's stub server in this process. Allow that request.
      if (searched !== undefined && currentTask.getStore() !== undefined) return arrival.handle()
      const { method = '', url = '' } = arrival.request
      if (phase === 'running' && requestShape({ method, url }) === entry.request) server = arrival.server
      if (continues()) handleWith(context, 'call', arrival)
    },
    async () => {
      const listening = servers[entry.server ?? -1]
      if (listening === undefined || phase !== 'running') return
      await delay(LISTENING_MS)
      await untilQuiet()
      server ??= listening
      continues()
    },
  )
  const keyOf = operationKeys()
  hooks[OPERATION] = async (name, run) => {
    if (context.getStore() !== undefined) return run()
    if (phase === 'running' && agent.script() === entry.script) {
      const key = keyOf(entry.script, name)
      // Save the current rows for this operation. The recorded rows would not work, because `run` may refer
      // to newly generated ids.
      operations.set(key, {
        run,
        state: await channel.call<DatabaseState>('state', databaseName(await findClient())),
      })
    }
    return continues() ? context.run('call', run) : forever()
  }
  gateTimers(() => phase === 'running' || context.getStore() === 'search')
  installVirtualGlobals()
}

/** Lets timers fire only if `fires` returns true. `fires` runs in the async context that set the timer. */
function gateTimers(fires: () => boolean): void {
  for (const holder of [globalThis, timers])
    for (const name of ['setTimeout', 'setInterval'])
      wrap(holder, name, (set, _, [callback, ...rest]) =>
        set(
          function gated(this: unknown, ...args: unknown[]) {
            if (fires()) callback.apply(this, args)
          },
          ...rest,
        ),
      )
  wrap(promises, 'setInterval', async function* gated(set, _, args) {
    for await (const value of set(...args)) yield fires() ? value : forever()
  })
  wrap(promises, 'setTimeout', (set, _, args) =>
    set(...args).then((value: unknown) => (fires() ? value : forever())),
  )
}

/**
 * Builds a fake pool that tells the explorer which `pg` classes to patch. A real pool may not exist, because
 * some libraries use only clients.
 */
async function storeOf(client: Any, pools: readonly Any[]): Promise<Any> {
  const pool = pools.findLast((one) => client instanceof one.Client)
  const prototype = pool === undefined ? { connect() {}, end() {} } : Object.getPrototypeOf(pool)
  const options = { ...(await databaseAddressOf(client)), options: client.connectionParameters.options }
  return Object.assign(Object.create(prototype), { Client: client.constructor, options })
}
