/** Adds the everyday jobs of a shop to the example: some are done, some run, some fail, and thousands wait. */

import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'

interface Customer {
  readonly customer: string
  readonly number: number
}

const HOUR_MS = 3_600_000

const customers = (count: number) =>
  Array.from({ length: count }, (_, i) => ({ input: { customer: `customer-${i + 1}`, number: i + 1 } }))

/** The worker runs until the process exits. */
export async function startBusyJobs(url: string): Promise<void> {
  const pool = new pg.Pool({ connectionString: url })
  const hf = holdfast(pool)
  const key = ({ customer }: Customer) => customer
  const email = hf.job(
    'email-invoice',
    async ({ number }: Customer, { attempt }) => {
      if (number % 90 === 0) throw new Error('550 the mailbox is full')
      if (number % 7 === 0 && attempt < 3) throw new Error('the mail server did not answer')
    },
    { key, retry: { maxAttempts: 3, initialDelayMs: 10, maxDelayMs: 10 } },
  )
  const exportOrders = hf.job('export-orders', (_: Customer) => sleep(4_000), { key, concurrency: 8 })
  const remind = hf.job('cart-reminder', (_: Customer) => {}, { key })
  const webhook = hf.job('call-webhook', (_: Customer) => Promise.reject(new Error('HTTP 503')), {
    rate: { limit: 100, perMs: 60_000 },
    retry: { initialDelayMs: HOUR_MS, maxDelayMs: HOUR_MS },
  })
  await remind.startMany(
    hf,
    customers(4_530).map((start, i) => ({ ...start, delayMs: HOUR_MS + i * 10_000 })),
  )
  await exportOrders.startMany(hf, customers(1_300))
  await webhook.startMany(hf, customers(14))
  await email.startMany(hf, customers(640))
  await hf.worker([email]).drain()
  await hf
    .worker([email, exportOrders, remind, webhook, hf.cron('nightly-report', '0 3 * * *', () => {})])
    .start()

  // History takes hours to grow, so it is the only part that is invented.
  await pool.query(`insert into holdfast.holdfast_history (at_ms, scope, handled, retried, failed, longest_wait, backlog)
    select (floor(extract(epoch from now()) / 60) - minute) * 60000, scope, rate * (2 + sin(minute / 5.0 + rate) + random()),
      case when minute < 12 then failing * (1 + random()) else 0 end, 0, 400 + 100 * random(),
      case when minute < 40 then waiting + change * (1 - minute) else 0 end
    from generate_series(1, 180) as minute, (values ('', 450, 50, 1400, -120), ('work/email-invoice', 200, 30, 0, 0),
      ('work/export-orders', 45, 0, 1400, -120), ('work/cart-reminder', 170, 0, 0, 0), ('work/call-webhook', 25, 20, 14, 0)
    ) as kinds (scope, rate, failing, waiting, change)
    on conflict (scope, at_ms) do update set backlog = excluded.backlog`)
}
