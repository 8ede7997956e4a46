/**
 * Drops the packets of a service that keeps receiving requests, and checks that it recovers. Its pool is fully open when
 * the fault begins, and a burst of requests follows, so that every dead connection gets a transaction.
 *
 * Two times are printed, both counted from the moment at which new connections work. Work has *resumed* when a request
 * from after the fault began has had all its effects, and has *caught up* when all requests up to that moment have.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import pg from 'pg'
import { afterAll, it } from 'vitest'
import { until } from '#support/wait'
import { type Case, cases } from './cases.ts'
import { Deployment, type Effect, type Service } from './deployment.ts'
import { createLink } from './link.ts'

/** The goal is 45 s. This limit leaves room for a busy machine, but ends before the kernel gives up on a connect. */
const RESUME_LIMIT_MS = 80_000
const CATCH_UP_LIMIT_MS = 180_000
/** Silence only shows when a call times out. Until then, a worker reports `working` once a second. */
const MAX_HEALTHY_REPORTS = 65
const OUTAGE_MS = 40_000
const REQUEST_INTERVAL_MS = 2_000
const BURST = 10
const POLL = { intervalMs: 500 }

const times = new Map<Case, string>()
afterAll(() => {
  const rows = cases.flatMap((one) =>
    times.has(one) ? `${times.get(one)}  ${one.name}, ${one.fault}\n` : [],
  )
  process.stdout.write(`\n    resumed  caught up\n${rows.join('')}\n`)
})

for (const one of cases)
  it.concurrent(`recovers from ${one.fault}: ${one.name}`, async (test) => {
    const { expect } = test
    const deployment = new Deployment(test)
    const service = await oneAtATime(() => one.deploy(deployment))
    const finished = async () => finishedRequests(await deployment.effects(), one)
    let requests = 0
    const request = () => service.send({ request: requests++ })
    const traffic = setInterval(request, REQUEST_INTERVAL_MS)
    test.onTestFinished(() => clearInterval(traffic))
    await until(async () => (await finished()).length >= 3, { ...POLL, what: 'the first requests' })
    await run(service, 'warmUp')

    const requestsBefore = requests
    const reportsBefore = service.lines.length
    if (one.fault === 'forgotten connections') deployment.link.forget()
    else deployment.link.cut()
    for (let i = 0; i < BURST; i++) request()
    if (one.fault !== 'forgotten connections') {
      await sleep(OUTAGE_MS)
      expect(healthOf(service)).toBe('waiting')
      expect(Math.max(...(await finished()))).toBeLessThan(requestsBefore)
      if (one.fault === 'a moved name') service.send({ moveNameTo: createLink().host })
      else deployment.link.heal()
    }

    const reachableAtMs = performance.now()
    const elapsed = () => `${Math.round((performance.now() - reachableAtMs) / 1_000)} s`.padStart(11)
    await until(async () => (await finished()).some((n) => n >= requestsBefore), {
      ...POLL,
      deadlineMs: RESUME_LIMIT_MS,
      what: 'work to resume',
    })
    const resumed = elapsed()
    const healthyReports = service.lines.slice(reportsBefore).filter(({ health }) => health === 'working')
    expect(healthyReports.length).toBeLessThanOrEqual(MAX_HEALTHY_REPORTS)
    const backlog = requests
    await until(async () => (await finished()).filter((n) => n < backlog).length === backlog, {
      ...POLL,
      deadlineMs: CATCH_UP_LIMIT_MS,
      what: 'the backlog',
    })
    times.set(one, resumed + elapsed())

    clearInterval(traffic)
    await until(async () => (await finished()).length === requests, { ...POLL, what: 'the last requests' })
    await until(() => healthOf(service) === 'working', { ...POLL, what: 'the worker to be healthy' })
    await run(service, 'fillPool')
    const expected = one.kinds.flatMap((kind) => Array.from({ length: requests }, (_, n) => `${kind} ${n}`))
    expect((await deployment.effects()).map(({ kind, n }) => `${kind} ${n}`).sort()).toEqual(expected.sort())
    expect(JSON.stringify(service.lines) + service.stderr()).not.toMatch(/enlarge/)
  })

it.concurrent('notices a dead connection while it waits for the reply to a long statement', async (test) => {
  const deployment = new Deployment(test)
  const url = await deployment.database()
  const hf = holdfast(deployment.link.to(url))
  test.onTestFinished(() => hf.close())
  const observer = new pg.Pool({ connectionString: url })
  test.onTestFinished(() => observer.end())
  const waiting = hf.transaction((tx) => tx.query('select pg_sleep(600)'), { timeoutMs: 120_000 })
  // Keepalive only begins after the server has acknowledged the statement.
  const acknowledged = `
    select from pg_stat_activity
    where query = 'select pg_sleep(600)' and query_start < now() - interval '1 second'`
  await until(async () => (await observer.query(acknowledged)).rowCount, POLL)
  deployment.link.forget()
  await test
    .expect(waiting)
    .rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', cause: { code: 'ETIMEDOUT' } })
})

function finishedRequests(effects: readonly Effect[], { kinds }: Case): number[] {
  const found = new Set(effects.map(({ kind, n }) => `${kind} ${n}`))
  return [...new Set(effects.map(({ n }) => n))].filter((n) =>
    kinds.every((kind) => found.has(`${kind} ${n}`)),
  )
}

function healthOf(service: Service): string | undefined {
  return service.lines.findLast(({ health }) => health)?.health
}

async function run(service: Service, command: 'warmUp' | 'fillPool'): Promise<void> {
  service.send({ run: command })
  await service.line(({ done }) => done === command, { intervalMs: 100, what: command })
}

let lastStart: Promise<unknown> = Promise.resolve()

/** Starting all servers at once would take the CPU from the cases that are already being measured. */
function oneAtATime<T>(start: () => Promise<T>): Promise<T> {
  const started = lastStart.then(start)
  lastStart = started.catch(() => {})
  return started
}
