/** Takes the database back in time while events flow through a broker. See "The failover test" in docs/contributing/testing.md. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { expect, it, onTestFinished } from 'vitest'
import { LaggingCluster } from '#support/database/lagging-standby'
import { kafkaIsMissing, ownKafka } from '#support/kafka'
import { startFixture } from '#support/process'
import { natsServer, rabbitmqServer, type Server } from '#support/servers'
import { type Dice, diceOf } from '../dice.ts'
import { numbersIn, seedsOfRun } from '../seeds.ts'
import type { BrokerDeployment } from './broker-process.ts'

const isFull = !process.env.HOLDFAST_TEST_SHORT
const [failovers = isFull ? 25 : 6] = numbersIn('FAILOVERS') ?? []
/** A new seed if the run has any. */
const seed = seedsOfRun([1]).at(-1) as number

const SERVERS: Record<string, () => Promise<Server>> = {
  NATS: natsServer,
  ...(isFull && { Kafka: startKafka, RabbitMQ: rabbitmqServer }),
}

/** `effect` has no unique key, so it accepts every duplicate. */
const TABLES = `
  create table effect (number bigserial, id text, step text, key text, count integer, at timestamptz default now());
  create index on effect (id, step);
  create table counter (key text primary key, count integer)`

/** Finds the missing effects of the surviving orders that were placed after `$1`. */
const UNHANDLED = `
  select id, wanted
  from effect as placed, unnest('{single placed,batch placed,single billed,batch billed}'::text[]) as wanted
  where step = 'order' and at > $1 and not exists (select from effect where id = placed.id and step = wanted)`

const DOUBLED = 'select id, step from effect group by 1, 2 having count(*) > 1'

/** The broker also delivers the events of lost orders, whose numbers are issued again, so those do not count. */
const OUT_OF_ORDER = `
  select id, step from (
    select *, count - lag(count) over (partition by step, key order by number) as distance
    from effect
    where step like '% placed' and id in (select id from effect where step = 'order' and at > $1)
  ) as handled
  where distance < 1`

it.for(Object.keys(SERVERS))(
  `handles each surviving event once and in order through ${failovers} failovers with seed ${seed} and %s`,
  { timeout: (5 + failovers) * 60_000 },
  async (name, { skip }) => {
    const server = (await SERVERS[name]?.()) as Server
    if ('missing' in server) return skip(server.missing)
    await using cluster = await LaggingCluster.start()
    const dice = diceOf(seed)
    const shop = await startShop(cluster, server.url, dice)
    for (let count = 0; count < failovers; count++) await failOver(cluster, dice, shop.replaceWorker)
    // RabbitMQ cannot deliver an acknowledged event again, so it only has to be complete since the last failover.
    const since = name === 'RabbitMQ' ? new Date() : new Date(0)
    if (name === 'RabbitMQ') await sleep(5_000)
    shop.takeNoMoreOrders()
    await untilQuiet(cluster, since)
    expect(await shop.stop()).toEqual([])

    const orders = await cluster.query("select from effect where step = 'order' and at > $1", [since])
    process.stderr.write(`${name}, seed ${seed}: ${failovers} failovers, ${orders.length} orders checked\n`)
    expect({
      unhandled: await cluster.query(UNHANDLED, [since]),
      doubled: await cluster.query(DOUBLED),
      outOfOrder: await cluster.query(OUT_OF_ORDER, [since]),
    }).toEqual({ unhandled: [], doubled: [], outOfOrder: [] })
    expect(orders.length).toBeGreaterThan(0)
  },
)

async function startKafka(): Promise<Server> {
  const missing = kafkaIsMissing()
  if (missing !== undefined) return { missing }
  const [node] = await ownKafka({})
  onTestFinished(() => node.kill())
  return node
}

/** A full run also kills workers and restores backups. */
async function failOver(cluster: LaggingCluster, dice: Dice, replaceWorker: () => Promise<void>) {
  const isRestore = isFull && dice.chance(0.1)
  const killsWorker = isFull && dice.chance(0.15)
  if (!isRestore) await cluster.attachStandby()
  await sleep(1_000 + dice.below(2_500))
  await (isRestore ? cluster.backUp() : cluster.lag())
  await sleep(50 + dice.below(dice.pick([500, 2_000, 4_000])))
  await cluster.failOver(async () => killsWorker && replaceWorker())
}

async function startShop(cluster: LaggingCluster, brokerUrl: string, dice: Dice) {
  await cluster.query(TABLES)
  const hf = holdfast(cluster.url)
  await hf.migrate().finally(() => hf.close())
  const shared = { databaseUrl: cluster.url, brokerUrl, topic: `events-${randomUUID()}` }
  const start = (role: BrokerDeployment['role']) =>
    startFixture<string>(new URL('broker-process.ts', import.meta.url), {
      args: [JSON.stringify({ ...shared, role, seed: dice.seed() } satisfies BrokerDeployment)],
    })
  /** The output of the processes that have ended by themselves. */
  const crashes: string[] = []
  async function kill(fixture: ReturnType<typeof start>): Promise<void> {
    if ((await fixture.kill()).signal !== 'SIGKILL') crashes.push(fixture.stderr().slice(-2_000))
  }
  const workers = [start('worker'), start('worker')]
  await Promise.all(workers.map((worker) => worker.line((line) => line === 'ready')))
  const web = start('web')
  return {
    async replaceWorker(): Promise<void> {
      await Promise.all(workers.splice(dice.below(workers.length), 1, start('worker')).map(kill))
    },
    takeNoMoreOrders: () => web.send('close'),
    stop: () => Promise.all([web, ...workers].map(kill)).then(() => crashes),
  }
}

/** Waits until nothing has been written for a while, and much longer if an effect is missing. */
async function untilQuiet(cluster: LaggingCluster, since: Date): Promise<void> {
  const progress = `select (select count(*) from effect) as writes, exists (${UNHANDLED}) as "isBusy"`
  let lastWrites = ''
  for (let quietSeconds = 0; ; quietSeconds++) {
    const [row] = await cluster.query<{ writes: string; isBusy: boolean }>(progress, [since])
    if (row?.writes !== lastWrites) quietSeconds = 0
    if (quietSeconds >= (row?.isBusy ? 60 : 5)) return
    lastWrites = String(row?.writes)
    await sleep(1_000)
  }
}
