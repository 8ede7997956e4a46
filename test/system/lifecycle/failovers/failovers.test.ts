/** Takes the database back in time under running work. See "The failover test" in docs/contributing/testing.md. */
import { spawn } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { holdfast } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { beforeAll, expect, it } from 'vitest'
import { root } from '#support/checkout'
import { LaggingCluster } from '#support/database/lagging-standby'
import { freePorts } from '#support/ports'
import { bundled, type Fixture, startFixture } from '#support/process'
import { type Dice, diceOf } from '../dice.ts'
import { type Effect, Ledger } from '../ledger.ts'
import { numbersIn, seedsOfRun } from '../seeds.ts'
import { APPLICATION_TABLES, type Deployment, LEASE_MS } from './application.ts'
import { audit, UNFINISHED } from './audit.ts'

/** A full run also kills workers and restores backups, and adds an ORM, a participant and starts from Python. */
const isFull = !process.env.HOLDFAST_TEST_SHORT
const [failovers = isFull ? 25 : 14] = numbersIn('FAILOVERS') ?? []

const programOf = (role: 'web' | 'worker') => fileURLToPath(new URL(`${role}-process.ts`, import.meta.url))

// Bundling blocks the process. If that happened later, PostgreSQL could end another seed's migration as idle.
beforeAll(() => void [programOf('web'), programOf('worker')].map(bundled))

it.concurrent.for(seedsOfRun([1, 2]))(
  `keeps its guarantees through ${failovers} failovers with seed %i`,
  { timeout: (5 + failovers) * 60_000 },
  async (seed) => {
    await using cluster = await LaggingCluster.start()
    const dice = diceOf(seed)
    const ledger = new Ledger(Date.now)
    await using shop = await startShop(cluster, ledger, dice)
    for (let count = 0; count < failovers; count++) await failOver(cluster, ledger, dice, shop)
    shop.takeNoMoreOrders()
    await untilQuiet(cluster)
    const retried = await retrySuspects(cluster, ledger)
    await shop.stop()

    const { survived, lost } = await audit(cluster, ledger)
    process.stderr.write(
      `seed ${seed}: ${failovers} failovers, ${survived} orders survived, ${lost} were lost, ${retried} needed a retry\n`,
    )
    if (ledger.violations.length > 0) await keepEvidence(cluster, seed, shop.logs())
    expect(
      ledger.violations.map(({ invariant, subject, found }) => `${invariant}: ${subject}: ${found}`),
    ).toEqual([])
    expect(lost).toBeGreaterThan(0)
    expect(survived).toBeGreaterThan(lost)
    expect(retried).toBeLessThan(survived / 100)
  },
)

/** Loses between 50 ms and more than a lease of commits. The outage itself is usually short, and sometimes outlasts a short lease. */
async function failOver(cluster: LaggingCluster, ledger: Ledger, dice: Dice, shop: RunningShop) {
  const isRestore = isFull && dice.chance(0.1)
  const killsWorker = isFull && dice.chance(0.25)
  const lagMs = 50 + dice.below(dice.pick([200, 1_000, 1_000, 2_000, 1.5 * LEASE_MS]))
  const outageMs = dice.pick([0, 0, 0, 0, 500, 1.2 * LEASE_MS])
  if (!isRestore) await cluster.attachStandby()
  await sleep(700 + dice.below(2_500))
  shop.startMailing()
  await sleep(300)
  const lostFromMs = Date.now() - 500 // a standby is always a little behind
  await (isRestore ? cluster.backUp() : cluster.lag())
  shop.announceLag()
  await sleep(lagMs)
  await cluster.failOver(() => Promise.all([sleep(outageMs), killsWorker && shop.replaceWorker()]))
  ledger.externalEffects.push({
    subject: '',
    step: 'failover',
    phase: 'do',
    key: `${lostFromMs}`,
    atMs: Date.now(),
  })
}

type RunningShop = Awaited<ReturnType<typeof startShop>>

async function startShop(cluster: LaggingCluster, ledger: Ledger, dice: Dice) {
  await cluster.query(APPLICATION_TABLES)
  const hf = holdfast(cluster.url)
  await hf.migrate().finally(() => hf.close())
  const deployment: Omit<Deployment, 'seed'> = {
    databaseUrl: cluster.url,
    library: isFull ? dice.pick(['pg', 'kysely']) : 'pg',
    participantPort: isFull ? (await freePorts(1))[0] : undefined,
  }
  const started: Fixture<Effect>[] = []
  function start(role: 'web' | 'worker', ...flags: string[]): Fixture<Effect> {
    const args = [JSON.stringify({ ...deployment, seed: dice.seed() }), ...flags]
    started.push(startFixture(programOf(role), { args, isKilledByCaller: true }))
    return started.at(-1) as Fixture<Effect>
  }
  async function kill(fixture: Fixture<Effect>): Promise<void> {
    if ((await fixture.kill()).signal !== 'SIGKILL')
      ledger.report('calls and processes do not fail', 'a process', fixture.stderr().slice(-2_000))
    ledger.externalEffects.push(...fixture.lines)
  }
  const web = start('web')
  // The first worker often loses its lease in a failover. The others keep theirs, and with it what they remember.
  const startWorker = (index: number) => (index === 0 ? start('worker', 'short lease') : start('worker'))
  const workers = [0, 1, 2].map(startWorker)
  const python = isFull ? startPython(cluster.url, dice.seed()) : undefined
  const shop = {
    async replaceWorker() {
      const index = dice.below(workers.length)
      const [killed] = workers.splice(index, 1, startWorker(index))
      await kill(killed as Fixture<Effect>)
    },
    startMailing: () => web.send('mailing'),
    announceLag: () => web.send('lagging'),
    takeNoMoreOrders() {
      web.send('close')
      if (python?.kill() === false)
        ledger.report('calls and processes do not fail', 'Python', 'it has exited')
    },
    stop: () => Promise.all([web, ...workers].map(kill)),
    logs: () =>
      started.flatMap(({ pid, stderr }) => stderr().replaceAll('\n', ` (${pid})\n`).split('\n')).sort(),
    async [Symbol.asyncDispose]() {
      python?.kill()
      await Promise.all(started.map((fixture) => fixture.kill()))
    },
  }
  await Promise.all(started.map((fixture) => fixture.line(({ step }) => step === 'ready')))
  return shop
}

function startPython(databaseUrl: string, seed: number) {
  const args = [fileURLToPath(new URL('orders.py', import.meta.url)), databaseUrl, String(seed)]
  return spawn(process.env.HOLDFAST_TEST_PYTHON as string, args, { stdio: ['ignore', 'inherit', 'inherit'] })
}

/** Waits until nothing has been written for a while, and much longer if work is unfinished. */
async function untilQuiet(cluster: LaggingCluster): Promise<void> {
  const progress = `
    select
      (select count(*) from effect where step not in ('fenced', 'tick')) as writes,
      exists (${UNFINISHED}) as "isBusy"`
  let lastWrites = ''
  for (let quietSeconds = 0; ; quietSeconds++) {
    const [{ writes = '', isBusy = true } = {}] = await cluster.query<{ writes: string; isBusy: boolean }>(
      progress,
    )
    if (writes !== lastWrites) quietSeconds = 0
    if (quietSeconds >= (isBusy ? 60 : 8)) return
    lastWrites = writes
    await sleep(1_000)
  }
}

/**
 * On a busy machine, the kills and the short lease can interrupt the same work six times in a row. It is then
 * suspected of crashing its worker, and becomes stuck. This retries it as the reference advises, followed by any
 * parent that it has made stuck. Returns the number of orders concerned.
 */
async function retrySuspects(cluster: LaggingCluster, ledger: Ledger): Promise<number> {
  const orders = new Set<string>()
  for (const reason of ['or lost its lease, 6 times in a row', 'resolve that child saga']) {
    const stuck = await cluster.query<{ id: string }>(
      "select id from holdfast.holdfast_work where state = 'stuck' and reason ~ $1",
      [reason],
    )
    if (stuck.length === 0) continue
    const ids = stuck.map(({ id }) => id)
    const hf = holdfast(cluster.url)
    await createAdmin(hf)
      .run({ action: 'work.retry', filter: { ids } }, { actor: 'operator' })
      .finally(() => hf.close())
    for (const id of ids) orders.add(id.split('/')[0] as string)
    await untilQuiet(cluster)
  }
  for (const subject of orders)
    ledger.externalEffects.push({ subject, step: 'retried', phase: 'do', key: '', atMs: Date.now() })
  return orders.size
}

/** Processes interleave freely, so a seed may not fail again. Its rows and logs are therefore kept. */
async function keepEvidence(cluster: LaggingCluster, seed: number, logs: string[]): Promise<void> {
  const folder = join(root, '.cache/failovers', String(seed))
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, 'log'), logs.join('\n'))
  for (const table of [
    'effect',
    'outside',
    ...['work', 'work_call', 'work_signal'].map((name) => `holdfast.holdfast_${name}`),
  ]) {
    const rows = await cluster.query(`select * from ${table}`)
    writeFileSync(join(folder, `${table}.jsonl`), rows.map((row) => JSON.stringify(row)).join('\n'))
  }
  process.stderr.write(`The rows and logs of seed ${seed} are in ${folder}\n`)
}
