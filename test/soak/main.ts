/**
 * Tests outbox, brokers and inbox under load, with killed processes and failovers that lose commits:
 * `node --import ./scripts/from-sources.mjs test/soak/main.ts --minutes N`.
 *
 * Each round adds a standby, lets it lag, and crashes the primary. Random processes are killed until the
 * crash. The kills then pause until all groups have caught up, because a restart would hide a process that
 * cannot recover by itself. A busy machine runs fewer rounds, but always at least two.
 */
import assert from 'node:assert/strict'
import { copyFileSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { openRunFolder } from '#support/run-folder'
import { etcdServer, natsServer, type Server } from '#support/servers'
import { openStoreAt } from '#support/store-at'
import { until } from '#support/wait'
import { migrations } from '../../src/migrations/index.ts'
import { migrate } from '../../src/store/migrations/migration-runner.ts'
import { Cluster, isPatroniInstalled, query } from './cluster.ts'
import { checkHistories, readHandled, readSent } from './histories.ts'
import { GROUPS, type Places } from './routes.ts'
import { Services } from './services.ts'

const RESULTS = fileURLToPath(new URL('../../.cache/soak', import.meta.url))
const ROUNDS_MIN = 2
const STEADY_MS = 20_000
/** Each failover must cause the outbox to reuse at least this many sequence numbers. */
const RECURRING_MIN = 60
const WAIT = { intervalMs: 1_000, deadlineMs: 180_000 }

const minutes = Number(parseArgs({ options: { minutes: { type: 'string', default: '5' } } }).values.minutes)
assert(minutes > 0, '--minutes must be a positive number')
assert(isPatroniInstalled(), "the soak needs Debian's packages patroni, python3-etcd and postgresql")
// The soak test uses fixed names that could collide on a shared server, so it starts its own servers.
delete process.env.HOLDFAST_TEST_ETCD_URL
delete process.env.HOLDFAST_TEST_NATS_URL

rmSync(RESULTS, { recursive: true, force: true })
mkdirSync(RESULTS, { recursive: true })
const folder = openRunFolder()
const cluster = new Cluster(folder.path, urlOf(await etcdServer()))
let hasPassed = true
await soak().catch(fail)
await cluster.stop()
copyFileSync(folder.file('patroni.log'), join(RESULTS, 'patroni.log'))
console.log(`${hasPassed ? 'ok' : 'FAILED'}: histories and logs are in ${RESULTS}`)
process.exit(hasPassed ? 0 : 1)

async function soak(): Promise<void> {
  await cluster.start()
  const places: Places = {
    cluster: cluster.url,
    file: folder.file('outside.db'),
    nats: urlOf(await natsServer()),
    journal: join(RESULTS, 'journal.jsonl'),
  }
  await createTables(places.cluster, 'bigserial')
  await createTables(places.file, 'integer')
  const services = new Services(places, join(RESULTS, 'services.log'))
  await runRounds(places, services).catch(fail)
  await services.stop('publisher')
  // If the test has already failed, still wait briefly. Otherwise the report would list unfinished messages
  // as lost.
  await catchUp(places, hasPassed ? WAIT.deadlineMs : 20_000).catch(fail)
  await services.stop()

  const { kills, refused, failed, ended } = services.counts
  console.log(`${kills} kills, ${refused} refusals, ${failed} failed handlers`)
  for (const [role, sizes] of services.heaps) {
    const [first, last] = [sizes[0], sizes.at(-1)].map((bytes = 0) => (bytes / 2 ** 20).toFixed(1))
    console.log(`heap of the longest-lived ${role}: ${first} to ${last} MiB in ${sizes.length} samples`)
  }
  assert(await checkHistories(places, RESULTS), 'a history is not valid')
  assert(ended === 0, `${ended} processes exited unexpectedly`)
  assert(
    kills > 0 && refused > 0 && failed > 0,
    'expected at least one kill, one refusal and one failed handler',
  )
}

async function runRounds(places: Places, services: Services): Promise<void> {
  const endMs = performance.now() + minutes * 60_000
  for (let round = 1; round <= ROUNDS_MIN || performance.now() < endMs; round++) {
    await services.killDuring(Promise.all([cluster.addStandby(), sleep(STEADY_MS)]))
    await cluster.pauseReplication()
    await services.killDuring(untilLagging())

    const committed = await readSent(cluster.url)
    const [kept, used] = [await lastSequence(cluster.standbyUrl), await lastSequence(cluster.url)]
    const crashMs = performance.now()
    await cluster.failOver({ fast: round % 3 !== 2 })
    const promotedAfter = secondsSince(crashMs)
    const survivors = new Set(await readSent(cluster.url))
    const lost = committed.filter((id) => !survivors.has(id)).length
    assert(lost > 0 && kept < used, 'expected the failover to lose commits and sequence numbers')

    await until(async () => (await lastSequence(cluster.url)) > used, { ...WAIT, what: 'sequences to recur' })
    await catchUp(places, WAIT.deadlineMs)
    console.log(
      `failover ${round}: ${lost} commits lost, sequences ${kept + 1} to ${used} recurred, ` +
        `promoted after ${promotedAfter} s, caught up after ${secondsSince(crashMs)} s`,
    )
  }
}

/** Waits until the standby has replayed all that it has received, and the primary is far enough ahead. */
async function untilLagging(): Promise<void> {
  let kept = -1
  const isLagging = async (): Promise<boolean> => {
    const before = kept
    kept = await lastSequence(cluster.standbyUrl)
    return kept === before && (await lastSequence(cluster.url)) - kept >= RECURRING_MIN
  }
  await until(isLagging, { ...WAIT, what: 'the standby to lag' })
}

/** Waits until each group has handled all messages that are committed now. */
async function catchUp(places: Places, deadlineMs: number): Promise<void> {
  const sent = await readSent(places.cluster)
  for (const group of GROUPS) {
    const hasAll = async (): Promise<boolean> => {
      const handled = new Set(await readHandled(places, group))
      return sent.every((id) => handled.has(id))
    }
    await until(hasAll, { intervalMs: 2_000, deadlineMs, what: `${group.name} to catch up` })
  }
}

async function lastSequence(url: string): Promise<number> {
  const text = "select pg_sequence_last_value(pg_get_serial_sequence('holdfast_outbox', 'sequence')) as last"
  return Number((await query<{ last: string | null }>(url, text))[0]?.last)
}

/** `handled` has no unique key on the id, so a message that is handled twice leaves two rows. */
async function createTables(at: string, serial: string): Promise<void> {
  await using opened = openStoreAt(at)
  await migrate(opened.store, migrations)
  await opened.store.execute('create table sent (id text)')
  await opened.store.execute(
    `create table handled (position ${serial} primary key, group_name text, id text)`,
  )
}

function urlOf(server: Server): string {
  if ('missing' in server) throw new Error(server.missing)
  return server.url
}

function secondsSince(startMs: number): number {
  return Math.round((performance.now() - startMs) / 1_000)
}

function fail(error: unknown): void {
  hasPassed = false
  console.error(error)
}
