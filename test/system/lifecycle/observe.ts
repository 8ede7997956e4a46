/** The checks that must look at the running system, because a later cleanup deletes their evidence. */
import { until } from '#support/wait'
import { ENCODER_SLOTS } from './application.ts'
import { isRemembered } from './customers.ts'
import { had, isActive } from './ledger.ts'
import { DAY_MS } from './plan.ts'
import { allPages, OPERATOR, type Production } from './production.ts'

const days = (ms: number): string => `${(ms / DAY_MS).toFixed(1)} days`

/** Copies the state of each saga to the ledger. */
export async function observeSagas({ admin, ledger, application }: Production): Promise<void> {
  const records = [...ledger.orders.values()].filter((r) => r.acceptedAtMs !== undefined && !r.isSagaDeleted)
  const atMs = ledger.now()
  const sagas = new Map((await allPages((paging) => admin.work(paging))).map((saga) => [saga.id, saga]))
  for (const record of records) {
    // The list can miss a saga that changes its state while the list is read.
    const saga = sagas.get(record.order.id) ?? (await admin.workItem(record.order.id))
    const { state, activeAtMs } = record.seen
    if (saga !== null) {
      if (saga.why.includes('its timeout')) ledger.situations.add('a saga times out')
      // An erasure replaces the reason of an end, which the audit still needs.
      const hasLostReason = saga.state === state && saga.why.includes('an operator has erased')
      record.seen = {
        state: saga.state,
        why: hasLostReason ? record.seen.why : saga.why,
        activeAtMs: saga.endedAtMs === null ? atMs : activeAtMs,
      }
      continue
    }
    record.isSagaDeleted = true
    if (isActive(state) || state === 'stuck') record.seen = { state: 'ended unseen', why: '', activeAtMs }
    const ageMs = ledger.now() - activeAtMs
    if (ageMs < application.retentionMs.shop && !had(record, 'work.purge'))
      ledger.report('nothing is deleted early', record.order.id, `its saga is gone after ${days(ageMs)}`)
  }
}

/** Starts one long job for each slot of each process. All must run at once. */
export async function checkSlots({ admin, ledger, otherServices, shop, workers }: Production): Promise<void> {
  const slots = workers.length * ENCODER_SLOTS
  const running = new Set<string>()
  await admin.run({ action: 'workers.resume', filter: { ids: ['work/encode'] } }, OPERATOR)
  otherServices.encoding = running
  const jobs = await Promise.all(Array.from({ length: slots }, () => shop.encode.start(shop.hf, undefined)))
  await until(() => running.size === slots, { deadlineMs: 45_000 }).catch(() =>
    ledger.report('no due saga waits beside a free slot', 'encode', `${running.size} of ${slots} jobs run`),
  )
  otherServices.encoding = undefined
  await Promise.all(jobs.map((job) => job.result({ signal: AbortSignal.timeout(60_000) })))
}

export async function checkRetention(production: Production): Promise<void> {
  const { admin, ledger, application } = production
  await observeSagas(production)
  const handled = new Set(
    (await production.effects()).flatMap((e) => (e.step === 'archive' ? e.subject : [])),
  )
  const promised = [...ledger.orders.values()].filter(
    (r) => r.acceptedAtMs !== undefined && ledger.now() - r.sentAtMs < application.retentionMs.shop - 600_000,
  )
  // A cleanup that is too early deletes the oldest rows first.
  for (const { order, sentAtMs } of promised.filter((record) => !had(record, 'data.erase')).slice(0, 5)) {
    const report = (what: string) =>
      ledger.report(
        'nothing is deleted early',
        order.id,
        `its ${what} is gone after ${days(ledger.now() - sentAtMs)}`,
      )
    if (!(await isRemembered(production, order))) report('idempotency key')
    const retained = await admin.events({ key: order.customer })
    if (handled.has(order.id) && !retained?.items.some(({ messageId }) => messageId === order.id))
      report('event')
  }
}

/** Call it after a drain. The application has too few rows to exceed a drain's share of the cleanup. */
export async function checkCleanup(production: Production): Promise<void> {
  const { ledger, application } = production
  const limitMs = ledger.now() - application.retentionMs.shop - DAY_MS
  const last = [...ledger.orders.values()].findLast(({ acceptedAtMs = limitMs }) => acceptedAtMs < limitMs)
  if (last !== undefined && (await isRemembered(production, last.order)))
    ledger.report('expired rows are deleted', last.order.id, 'its expired key is still stored after a drain')
}

/** The leases have a row for each partition of each consumer. */
const MAX_ROWS = { holdfast_lease: 300, other: 40 }

/** Call it after all work has ended, and the longest retention has passed. */
export async function checkTableSizes({ database, ledger }: Production): Promise<void> {
  const tables = await database.query<{ name: string }>(
    `select tablename as name from pg_tables where schemaname = 'holdfast'`,
  )
  const found = await database.query<{ name: string; rows: number; kept: string | null }>(
    tables
      .map(
        ({ name }) => `select '${name}' as name, count(*)::int as rows,
        min(t::text) filter (where t::text ~ 'order-[0-9]|customer-[0-9]') as kept from holdfast.${name} t`,
      )
      .join(' union all '),
  )
  for (const { name, rows, kept } of found)
    if (kept !== null || rows > MAX_ROWS[name === 'holdfast_lease' ? name : 'other'])
      ledger.report('expired rows are deleted', name, `${rows} rows remain, such as ${kept?.slice(0, 300)}`)
}

/** Runs the alert of the production guide. `reason` says what the ledger knows. */
export async function checkStatus(production: Production, isOk: boolean, reason: string): Promise<void> {
  const { code, output } = await production.command(
    'status',
    '--max-lag',
    '1h',
    '--max-dead',
    '0',
    '--max-stuck',
    '0',
  )
  if (code !== (isOk ? 0 : 1))
    production.ledger.report(
      'status tells the truth',
      'status',
      `it exits with ${code}, but ${reason}:\n${output}`,
    )
}
