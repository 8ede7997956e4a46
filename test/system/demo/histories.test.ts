/**
 * Runs `npm start` once under heavy faults, and builds two kinds of history by reading its databases directly:
 * - Bank: all balances, read repeatedly while processes are killed. The total must never change.
 * - Delivery: the payment service, the restaurant and the courier must each handle an order exactly once.
 *
 * With Holdfast, all histories must be valid. The naive version must show a wrong total and lost or
 * duplicated orders, which proves that the checks can detect these failures.
 */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { checkBank } from '#support/history/check-bank'
import { checkDelivery } from '#support/history/check-delivery'
import type { HistoryEvent } from '#support/history/event'
import { describeVerdict, type Verdict } from '#support/history/verdict'
import { openReadOnly, type ReadOnly } from '../../../examples/food-delivery/audit/read-only.ts'

const ORDERS = '200'
const READ_EVERY_MS = 20
const VERSIONS = ['naive', 'holdfast'] as const
type Version = (typeof VERSIONS)[number]

/** The reads of one version's accounts. `payment` is open as soon as the demo has created them. */
interface Bank {
  readonly reads: HistoryEvent[]
  payment?: ReadOnly | undefined
}

const folder = tempFolder('histories')
const banks: Record<Version, Bank> = { naive: { reads: [] }, holdfast: { reads: [] } }
let exitCode: number | null
beforeAll(async () => {
  exitCode = await runDemo()
})
afterAll(async () => {
  for (const version of VERSIONS) await banks[version].payment?.close()
  folder.remove()
})

it('finds anomalies without Holdfast and none with it', () => {
  expect(exitCode).toBe(0)
})

it('records only valid histories with Holdfast', async () => {
  const valid = { verdict: 'valid', types: [] }
  expect(await verdictsOf('holdfast')).toEqual({ bank: valid, placed: valid, dispatched: valid })
})

it('records a wrong total, and lost or duplicated orders, without Holdfast', async () => {
  const { bank, placed, dispatched } = await verdictsOf('naive')
  expect(bank.types).toContain('wrong-total')
  expect([...placed.types, ...dispatched.types]).toContainEqual(expect.stringMatching(/^(lost|duplicated)$/))
})

async function verdictsOf(version: Version) {
  const { path } = folder
  const bank = banks[version]
  bank.payment ??= await openReadOnly({ kind: 'sqlite', path: join(path, version, 'payment.db') })
  await readBank(bank.payment, bank.reads)
  const [opening] = await bank.payment.read<{ total: number }>(
    'select sum(opening_cents) as total from account',
  )
  return {
    bank: summarize('bank', checkBank(bank.reads, { total: Number(opening?.total) })),
    placed: summarize('orders placed', checkDelivery(await placed(path, version))),
    dispatched: summarize('orders dispatched', checkDelivery(await dispatched(path, version))),
  }
}

/** Reads the accounts of the version that is running, until the demo exits. Returns its exit code. */
async function runDemo(): Promise<number | null> {
  const args = ['--orders', ORDERS, '--faults', 'heavy', '--keep', folder.path]
  const demo = spawn('npm', ['start', '--', ...args], { cwd: root, stdio: ['ignore', 'inherit', 'inherit'] })
  let ended = false
  const exit = new Promise<number | null>((resolve) =>
    demo.once('close', (code) => {
      ended = true
      resolve(code)
    }),
  )
  while (!ended) {
    for (const version of VERSIONS)
      banks[version].payment ??= await openWhenReady(join(folder.path, version, 'payment.db'))
    const { payment, reads } = banks.holdfast.payment === undefined ? banks.naive : banks.holdfast
    if (payment !== undefined) await readBank(payment, reads)
    await sleep(READ_EVERY_MS)
  }
  return await exit
}

/** Opens the database, or returns undefined if the demo has not created the accounts yet. */
async function openWhenReady(path: string): Promise<ReadOnly | undefined> {
  let opened: ReadOnly | undefined
  try {
    opened = await openReadOnly({ kind: 'sqlite', path })
    const rows = await opened.read<{ n: number }>('select count(*) as n from account')
    if (Number(rows[0]?.n) > 0) return opened
  } catch {}
  await opened?.close()
  return undefined
}

/** Reads the balances and the total of all charges in one statement. Their sum must never change. */
async function readBank(payment: ReadOnly, bank: HistoryEvent[]): Promise<void> {
  const rows = await payment.read<{ id: string; cents: number }>(
    `select id, balance_cents as cents from account
     union all select 'ledger', coalesce(-sum(amount_cents), 0) from ledger`,
  )
  const value = Object.fromEntries(rows.map(({ id, cents }) => [id, Number(cents)]))
  bank.push({ process: 'reader', type: 'invoke', f: 'read' })
  bank.push({ process: 'reader', type: 'ok', f: 'read', value })
}

interface Row {
  readonly id: string
  readonly at: number
}

/** Returns the history of placed orders. Each must reach the payment service and the restaurant once. */
async function placed(folder: string, version: string): Promise<HistoryEvent[]> {
  return deliveries(await rows(folder, version, 'order', 'select id, placed_at_ms as at from orders'), {
    payment: await rows(
      folder,
      version,
      'payment',
      "select order_id as id, at_ms as at from ledger where kind in ('charge', 'declined')",
    ),
    restaurant: await rows(folder, version, 'restaurant', 'select order_id as id, at_ms as at from ticket'),
  })
}

/** Returns the history of paid and accepted orders. Each must reach a courier once. */
async function dispatched(folder: string, version: string): Promise<HistoryEvent[]> {
  return deliveries(
    await rows(
      folder,
      version,
      'order',
      "select id, placed_at_ms as at from orders where payment = 'charged' and kitchen = 'accepted'",
    ),
    { courier: await rows(folder, version, 'delivery', 'select order_id as id, at_ms as at from delivery') },
  )
}

async function rows(folder: string, version: string, database: string, text: string): Promise<Row[]> {
  const db = await openReadOnly({ kind: 'sqlite', path: join(folder, version, `${database}.db`) })
  try {
    return await db.read<Row>(text)
  } finally {
    await db.close()
  }
}

/** Sorts events by timestamp, since all processes share one clock. On a tie, publishes come first. */
function deliveries(sent: readonly Row[], groups: Readonly<Record<string, readonly Row[]>>): HistoryEvent[] {
  const all = [
    ...sent.map(({ id, at }) => ({
      at: Number(at),
      event: { process: id, type: 'ok', f: 'publish', value: id, key: id } as HistoryEvent,
    })),
    ...Object.entries(groups).flatMap(([group, list]) =>
      list.map(({ id, at }) => ({
        at: Number(at),
        event: { process: group, type: 'ok', f: 'deliver', value: id, group } as HistoryEvent,
      })),
    ),
  ]
  return (
    all
      // The sort is stable, so a publish stays before a delivery with the same timestamp.
      .sort((a, b) => a.at - b.at)
      .map(({ event }) => event)
  )
}

function summarize(name: string, result: Verdict) {
  console.log(`${name}: ${describeVerdict(result)}`)
  return { verdict: result.verdict, types: [...new Set(result.anomalies.map(({ type }) => type))] }
}
