/**
 * Tests every combination of a cause that interrupts an attempt, a kind of callback, and a carelessly written program.
 * Each program saves six items, and is interrupted at the third. See docs/design/jobs.md and sagas.md.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import {
  type Holdfast,
  type JobContext,
  type OwnTransaction,
  type SagaContext,
  silentLog,
  sql,
} from 'holdfast'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { endLeases } from '#support/leases'
import { storeOf } from '#support/store-at'
import { type StoreKind, storeKinds } from '#support/stores'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop, openShop, record } from '../messages/shop.ts'

const ITEMS = [1, 2, 3, 4, 5, 6]
const RETRY = { maxAttempts: 1_000, initialDelayMs: 20, maxDelayMs: 100 }
const ignore = (): void => {}

interface Tools {
  /** Only a program that reads `signal` uses this. */
  readonly context: { readonly signal: AbortSignal }
  /** Saves an item. Repeated calls for the same item have no effect. */
  save(item: number): Promise<unknown>
  /** Reads which items are not saved yet. */
  unsaved(): Promise<number[]>
  /** An effect outside the database. */
  mail(item: number): Promise<void>
  /** The first call waits until the attempt has been interrupted. */
  interruption(): Promise<void>
  /** What the program keeps between its attempts. */
  readonly memory: { branches?: Promise<unknown> }
}

const PROGRAMS: Record<string, (tools: Tools) => Promise<unknown>> = {
  async 'catches per item'({ save, interruption }) {
    for (const item of ITEMS) {
      if (item === 3) await interruption()
      await save(item).catch(ignore)
    }
  },
  async 'uses allSettled'({ save, interruption }) {
    await Promise.allSettled(ITEMS.slice(0, 2).map(save))
    await interruption()
    await Promise.allSettled(ITEMS.slice(2).map(save))
  },
  async 'leaves its loop on the signal'({ save, interruption, context }) {
    for (const item of ITEMS) {
      if (item === 3) await interruption()
      if (context.signal.aborted) return
      await save(item)
    }
  },
  async 'works off a shrinking list'({ save, interruption, unsaved }) {
    for (const item of await unsaved()) {
      if (item === 3) await interruption()
      await save(item)
    }
  },
  async 'has catch and finally in a loop'({ save, interruption }) {
    for (const item of [1, 3, 5]) {
      try {
        if (item === 3) await interruption()
        await save(item)
      } catch {
        // The application logs the item, and continues.
      } finally {
        await save(item + 1).catch(ignore)
      }
    }
  },
  async 'has a branch that fails'({ save, interruption, unsaved, mail, memory }) {
    if (memory.branches !== undefined) await memory.branches.then(interruption)
    const isFirst = memory.branches === undefined
    const branches = (await unsaved()).map((item) => mail(item).then(() => save(item)))
    memory.branches = Promise.allSettled(branches)
    await Promise.all([...branches, isFirst && Promise.reject(new Error('550'))])
  },
}

const PLACES = ['job', 'onFailure', 'step', 'pivot', 'compensation'] as const
type Place = (typeof PLACES)[number]
type Database = Holdfast<OwnTransaction>

/** Defines one job or saga for each place and program. */
function defineAll(hf: Database, interruption: (name: string) => Promise<void>) {
  const mails: string[] = []
  const rounds = new Map<string, number>()
  const definitions = PLACES.flatMap((place) =>
    Object.entries(PROGRAMS).map(([title, program]) => {
      const name = `${place} ${title}`
      const memory = {}
      const run = (context: Tools['context'], save: Tools['save']) =>
        program({
          context,
          save,
          memory,
          interruption: () => interruption(name),
          async mail(item) {
            await sleep(5)
            mails.push(`${name} ${item}`)
          },
          async unsaved() {
            const rows = await hf.transaction((tx) =>
              tx.query(sql`select what from effect where what like ${`${name} %`}`),
            )
            return ITEMS.filter((item) => !rows.some(({ what }) => what === `${name} ${item}`))
          },
        })
      const inJob = (_: unknown, context: JobContext) =>
        run(context, (item) => context.transaction(`item ${item}`, (tx) => record(tx, `${name} ${item}`)))
      const inStep = (context: Tools['context']) =>
        run(context, (item) =>
          hf.once({ scope: 'test', idempotencyKey: `${name} ${item}` }, (tx) =>
            record(tx, `${name} ${item}`),
          ),
        )
      const refuse = () => Promise.reject(Object.assign(new Error('no'), { final: true }))
      const saga = (code: (s: SagaContext) => Promise<unknown>) => hf.saga(name, code)
      switch (place) {
        case 'job':
          return hf.job(name, inJob, { retry: RETRY })
        case 'onFailure':
          return hf.job(name, refuse, { onFailure: inJob })
        case 'pivot':
          return saga(async (s) => void (await s.pivot('import', inStep, { retry: RETRY })))
        case 'compensation':
          return saga(async (s) => {
            await s.step('begin', ignore, { compensate: inStep, compensateRetry: RETRY })
            throw new Error('no')
          })
        default:
          return saga(async (s) => {
            // The limit stands in for a loop without end, which would freeze this test.
            for (let round = 1; round < 50; round++) {
              rounds.set(name, round)
              try {
                return await s.step('import', (context) => inStep(context).then(() => 'all'), {
                  retry: RETRY,
                  compensate: ({ result }) =>
                    hf.transaction((tx) => record(tx, `compensated ${name}: ${result}`)),
                })
              } catch {
                // The application tries again.
              }
            }
            return 'none'
          })
      }
    }),
  )
  return { definitions, mails, rounds }
}

const CAUSES = ['time limit', 'stop', 'lost lease', 'outage', 'cancellation'] as const
type Cause = (typeof CAUSES)[number]

function expectedState(place: Place, cause: Cause): string {
  if (place === 'onFailure' || place === 'compensation') return 'failed'
  return cause === 'cancellation' && place !== 'pivot' ? 'cancelled' : 'completed'
}

/** Lets the test decide when the default timeouts of the running attempts end. */
function captureTimeLimits(): () => void {
  const original = globalThis.setTimeout
  const limits: (() => void)[] = []
  const spy = vi.spyOn(globalThis, 'setTimeout').mockImplementation(((
    onTime: () => void,
    ms: number,
    ...rest: []
  ) => {
    if (ms === 15 * 60_000 || ms === 4 * 3_600_000) limits.push(onTime)
    return original(onTime, ms, ...rest)
  }) as typeof setTimeout)
  onTestFinished(() => spy.mockRestore())
  return () => {
    for (const onTime of limits.splice(0)) onTime()
  }
}

async function behindProxy(kind: StoreKind, url: string) {
  if (kind === 'sqlite') return { url, proxy: undefined }
  const address = new URL(url)
  const proxy = await tcpProxy({ target: { host: address.hostname, port: Number(address.port) } })
  onTestFinished(() => proxy.close())
  return { url: Object.assign(address, { port: String(proxy.port) }).href, proxy }
}

describe.each(storeKinds)('interrupted work on %s', (kind) => {
  // SQLite has no server that could be unavailable.
  const cases = CAUSES.filter((cause) => cause !== 'outage' || kind === 'postgres').flatMap((cause) =>
    ["the worker's process", 'another process'].map((starter) => ({ cause, starter })),
  )

  it.for(cases)(
    'is not left half done (interrupted by: $cause, started by: $starter)',
    async ({ cause, starter }) => {
      const shop = await freshShop(kind)
      const { url, proxy } = await behindProxy(kind, shop.url)
      let drops = 0
      const log = { ...silentLog, warn: (message: string) => (drops += Number(message.includes('dropped'))) }
      const { hf } = openShop(url, { log })
      const [waiting, struck] = [new Set<string>(), deferred<void>()]
      onTestFinished(() => struck.resolve())
      const { definitions, mails, rounds } = defineAll(hf, (name) => {
        waiting.add(name)
        return struck.promise
      })
      const endTimeLimits = captureTimeLimits()
      // Keep `onFailure` in memory between its attempts. Parking it would lead to a new claim, which rejects
      // the commit of a branch that is still running on a slow machine.
      const worker = hf.worker(definitions, { parkDelayMs: 10_000 })
      await worker.start()
      const outside = defineAll(shop.hf, async () => {}).definitions
      const [on, starters] = starter === 'another process' ? [shop.hf, outside] : [hf, definitions]
      for (const definition of starters) await definition.start(on, undefined, { id: definition.name })
      const handles = outside.map((definition) => definition.get(definition.name))
      await until(() => waiting.size === definitions.length)

      const store = storeOf(shop.hf)
      if (cause === 'time limit') endTimeLimits()
      else if (cause === 'stop') await worker.stop({ drainTimeoutMs: 0 }).then(() => worker.start())
      else if (cause === 'lost lease') {
        await endLeases(shop.hf)
        await until(() => drops >= definitions.length)
      } else if (cause === 'cancellation') {
        for (const handle of handles) await handle.cancel()
        const unread = sql`select 1 from ${store.table('work_signal')} where unread_in is not null`
        await until(async () => (await store.read(unread)).length === 0)
      } else {
        proxy?.refuse()
        proxy?.cut()
      }
      struck.resolve()
      // The outage ends before the lease does, so nothing is aborted.
      if (cause === 'outage') await sleep(1_000).then(() => proxy?.heal())
      await Promise.allSettled(handles.map((handle) => handle.result()))

      const effects = await shop.effects()
      const found: Record<string, unknown> = {}
      const expected: Record<string, unknown> = {}
      for (const handle of handles) {
        const { id } = handle
        const place = id.slice(0, id.indexOf(' ')) as Place
        const saved = ITEMS.map((item) => effects.filter((what) => what === `${id} ${item}`).length)
        const state = expectedState(place, cause)
        // Cancelled work may have saved only some items. But if a compensation received the result "all",
        // every item must be saved, unless the step itself chose to return early on the abort signal.
        const mayBePartial =
          state === 'cancelled' &&
          (id.endsWith('on the signal') || !effects.includes(`compensated ${id}: all`))
        const compensations = effects.filter((what) => what.startsWith(`compensated ${id}`)).length
        found[id] = { state: await handle.state(), saved, compensations }
        expected[id] = {
          state,
          saved: saved.map((count) => (mayBePartial && count === 0 ? 0 : 1)),
          compensations: Number(place === 'step' && state === 'cancelled'),
        }
      }
      expect(found).toEqual(expected)
      expect(mails.filter((mail, i) => mails.indexOf(mail) !== i)).toEqual([])
      expect(Math.max(...rounds.values())).toBeLessThanOrEqual(2)
    },
  )
})
