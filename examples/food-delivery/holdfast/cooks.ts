import { setTimeout as sleep } from 'node:timers/promises'
import { type OwnTransaction, type Sql, sql } from 'holdfast'
import * as v from 'valibot'
import { selectStock, Ticket } from '../business/kitchen.ts'
import { kitchenMs } from '../shared/domain.ts'
import type { Hf } from '../shared/open-holdfast.ts'

/**
 * Accepts or refuses an order in the kitchen, unless it is already decided. `seenPortions` is the stock that
 * the cook read earlier, so it may be stale.
 */
type Decide = (tx: OwnTransaction, ticket: Ticket, seenPortions: number) => Promise<void>

const COOKS = 12
const POLL_MS = 100
const RETRY_MS = 50

/**
 * Processes new tickets concurrently. Tickets are rows, so the next process finds the undecided tickets after
 * a crash. If the outcome of a commit is unknown, the next poll shows whether the ticket is still new.
 */
export function startCooks(hf: Hf, decide: Decide) {
  const read = (statement: Sql) => hf.transaction((tx) => tx.query(statement), { readOnly: true })
  const inFlight = new Set<number>()
  let stopped = false
  let again = false
  let polling: Promise<void> | undefined

  async function takeTickets(): Promise<void> {
    if (stopped || inFlight.size >= COOKS) return
    const tickets = await read(sql`select * from ticket where state = 'new' order by id limit ${2 * COOKS}`)
    for (const ticket of v.parse(v.array(Ticket), tickets)) {
      if (inFlight.size >= COOKS || inFlight.has(ticket.id)) continue
      inFlight.add(ticket.id)
      cook(ticket)
        .catch(() => sleep(RETRY_MS)) // the next poll retries the ticket if it is still new
        .finally(() => {
          inFlight.delete(ticket.id)
          wake()
        })
    }
  }

  async function cook(ticket: Ticket): Promise<void> {
    const [stock] = await read(selectStock(ticket.dish))
    await sleep(kitchenMs(ticket.order_id))
    await hf.transaction((tx) => decide(tx, ticket, Number(stock?.portions_left)))
  }

  /** Starts a poll. If a poll is already running, schedules one more after it. */
  function wake(): void {
    if (polling !== undefined) {
      again = true
      return
    }
    polling = takeTickets()
      .catch(() => {})
      .finally(() => {
        polling = undefined
        if (again) {
          again = false
          wake()
        }
      })
  }

  const timer = setInterval(wake, POLL_MS)
  return {
    wake,
    inFlight: async (): Promise<number> => {
      const [row] = await read(sql`select count(*) as waiting from ticket where state = 'new'`)
      return Number(row?.waiting)
    },
    stop: async (): Promise<void> => {
      stopped = true
      clearInterval(timer)
      await polling
    },
  }
}
