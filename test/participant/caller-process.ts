/** Acquires a lease and calls one step, directly or over HTTP. Suspends itself with SIGSTOP at `stopAt`. */

import { LONG_TTL_MS } from '#support/leases'
import { openStoreAt } from '#support/store-at'
import { until } from '#support/wait'
import { failpoints } from '../../src/api/testing/index.ts'
import { callStep } from '../../src/participant/http/call-step.ts'
import { createParticipant } from '../../src/participant/participant.ts'
import { acquireLease } from '../../src/primitives/lease/acquire.ts'
import { sql } from '../../src/store/sql/sql.ts'

const { at, url, name, step, stopAt } = JSON.parse(process.argv[2] as string) as {
  at: string
  /** The URL of an HTTP participant. Without it, the step runs directly in the store. */
  url?: string
  name: string
  step: string
  stopAt?: string
}
const print = (line: object): void => void process.stdout.write(`${JSON.stringify({ name, ...line })}\n`)

// The timeout limits how long a suspended process can hold row locks.
const opened = openStoreAt(at, stopAt === undefined ? {} : { idle_in_transaction_session_timeout: 700 })
const { store } = opened
const lease = await until(() =>
  acquireLease(store, { scope: 'sagas', name: 'order-1', owner: name, ttlMs: LONG_TTL_MS }),
)
print({ epoch: Number(lease.epoch) })
if (stopAt !== undefined) failpoints.arm(stopAt, 'stop', { times: 1 })
const call = { saga: 'order-1', step, phase: 'do', epoch: lease.epoch } as const
try {
  if (url === undefined) {
    const { kind } = await createParticipant(store, 'default').transaction(
      call,
      (tx) => tx.execute(sql`insert into applied (message_id, note) values ('order-1', ${name})`),
      { retry: { maxAttempts: 1 } },
    )
    print({ kind })
  } else {
    // Suspend this process after it has acquired its epoch, but before it sends the request.
    if (stopAt === 'send') process.kill(process.pid, 'SIGSTOP')
    const { kind } = await callStep(url, { ...call, input: { note: name } })
    print({ kind })
  }
} catch (error) {
  print({ code: (error as { code?: string }).code })
}
await opened[Symbol.asyncDispose]()
