import { type DatabaseLocation, openReadOnly } from './read-only.ts'

/** Maps each idempotency key that received status 201 to the order id in that response. */
export interface CustomersView {
  readonly answered: ReadonlyMap<string, string>
}

/** The number of violations of each rule. `docs/examples/demo.md` defines the rules. */
export interface Anomalies {
  moneyCreatedOrLost: number
  dishesOversold: number
  stockMiscounted: number
  chargedTwice: number
  outdatedPrice: number
  eventsLost: number
  halfDone: number
  servicesDisagree: number
}

export interface AuditResult {
  readonly anomalies: Anomalies
  /** A few examples of each kind of anomaly that was found. */
  readonly findings: readonly { readonly kind: keyof Anomalies; readonly text: string }[]
  readonly ended: number
  readonly delivered: number
  readonly cancelled: number
  /**
   * Maps each idempotency key to the time at which its order finished, in Unix milliseconds. If a key has
   * several orders, the earliest time is used.
   */
  readonly endedAtMs: ReadonlyMap<string, number>
  /** The unfinished orders, counted by state. */
  readonly stuck: readonly { readonly state: string; readonly count: number }[]
}

const FINDINGS_PER_KIND = 5

/** Reads the four databases and checks the business rules. */
export async function audit(
  places: Readonly<Record<'order' | 'payment' | 'restaurant' | 'delivery', DatabaseLocation>>,
  customers: CustomersView,
): Promise<AuditResult> {
  const rows = await readEverything(places)
  const anomalies: Anomalies = {
    moneyCreatedOrLost: 0,
    dishesOversold: 0,
    stockMiscounted: 0,
    chargedTwice: 0,
    outdatedPrice: 0,
    eventsLost: 0,
    halfDone: 0,
    servicesDisagree: 0,
  }
  const findings: { kind: keyof Anomalies; text: string }[] = []
  const found = (kind: keyof Anomalies, text: string, count = 1): void => {
    anomalies[kind] += count
    if (findings.filter((f) => f.kind === kind).length < FINDINGS_PER_KIND) findings.push({ kind, text })
  }

  checkMoney(rows, found)
  checkStock(rows, found)
  checkPrices(rows, found)
  checkOrders(rows, found)
  checkKeys(rows, customers, found)

  const ended = rows.orders.filter((o) => o.endedAtMs !== null)
  return {
    anomalies,
    findings,
    ended: ended.length,
    delivered: ended.filter((o) => o.status === 'delivered').length,
    cancelled: ended.filter((o) => o.status === 'cancelled').length,
    endedAtMs: new Map(
      ended
        .sort((a, b) => Number(b.endedAtMs) - Number(a.endedAtMs))
        .map((o) => [o.key, Number(o.endedAtMs)]),
    ),
    stuck: countBy(
      rows.orders.filter((o) => o.endedAtMs === null),
      (o) => `${o.status} (payment: ${o.payment ?? 'no reply'}, kitchen: ${o.kitchen ?? 'no reply'})`,
    ),
  }
}

type Found = (kind: keyof Anomalies, text: string, count?: number) => void

interface Rows {
  orders: {
    id: string
    key: string
    quantity: number
    priceCents: number
    totalCents: number
    status: string
    payment: string | null
    kitchen: string | null
    refunded: number
    returned: number
    endedAtMs: number | null
  }[]
  accounts: { id: string; opening: number; balance: number; booked: number }[]
  ledger: Map<string, { charges: number; declines: number; refunds: number; net: number }>
  dishes: { id: string; total: number; left: number; reserved: number }[]
  menuLog: { dish: string; kind: string; priceCents: number; orderId: string | null }[]
  tickets: Map<string, Map<string, number>>
  couriers: { id: string; trips: number; earned: number; made: number; fees: number }[]
  deliveries: Map<string, number>
  /** The status on the customer's tracking page, by order id. */
  trackedStatus: Map<string, string>
}

/** Converts all numeric columns with `Number`, because some drivers return int8 values as text. */
async function readEverything(
  places: Readonly<Record<'order' | 'payment' | 'restaurant' | 'delivery', DatabaseLocation>>,
): Promise<Rows> {
  const read = async (service: keyof typeof places, text: string): Promise<Record<string, unknown>[]> => {
    const database = await openReadOnly(places[service])
    try {
      return await database.read(text)
    } finally {
      await database.close()
    }
  }
  const orders = await read('order', 'select * from orders')
  const accounts = await read(
    'payment',
    `select id, opening_cents, balance_cents,
       coalesce((select sum(l.amount_cents) from ledger l where l.account = account.id), 0) as booked
     from account`,
  )
  const ledger = await read(
    'payment',
    `select order_id, sum(case kind when 'charge' then 1 else 0 end) as charges,
       sum(case kind when 'declined' then 1 else 0 end) as declines,
       sum(case kind when 'refund' then 1 else 0 end) as refunds, sum(amount_cents) as net
     from ledger group by order_id`,
  )
  const dishes = await read(
    'restaurant',
    `select id, portions_total, portions_left,
       coalesce((select sum(t.quantity) from ticket t where t.dish = dish.id and t.state = 'accepted'), 0)
         as reserved
     from dish`,
  )
  const menuLog = await read(
    'restaurant',
    'select dish, kind, price_cents, order_id from menu_log order by id',
  )
  const tickets = await read(
    'restaurant',
    'select order_id, state, count(*) as number from ticket group by order_id, state',
  )
  const couriers = await read(
    'delivery',
    `select id, trips, earned_cents,
       (select count(*) from delivery d where d.courier = courier.id) as made,
       coalesce((select sum(d.fee_cents) from delivery d where d.courier = courier.id), 0) as fees
     from courier`,
  )
  const deliveries = await read(
    'delivery',
    'select order_id, count(*) as number from delivery group by order_id',
  )
  const tracking = await read('delivery', 'select order_id, says from tracking')
  const text = (value: unknown): string => String(value)
  const textOrNull = (value: unknown): string | null => (value === null ? null : String(value))
  const states = new Map<string, Map<string, number>>()
  for (const row of tickets) {
    const id = text(row.order_id)
    if (!states.has(id)) states.set(id, new Map())
    states.get(id)?.set(text(row.state), Number(row.number))
  }
  return {
    orders: orders.map((row) => ({
      id: text(row.id),
      key: text(row.idempotency_key),
      quantity: Number(row.quantity),
      priceCents: Number(row.price_cents),
      totalCents: Number(row.total_cents),
      status: text(row.status),
      payment: textOrNull(row.payment),
      kitchen: textOrNull(row.kitchen),
      refunded: Number(row.refunded),
      returned: Number(row.returned),
      endedAtMs: row.ended_at_ms === null ? null : Number(row.ended_at_ms),
    })),
    accounts: accounts.map((row) => ({
      id: text(row.id),
      opening: Number(row.opening_cents),
      balance: Number(row.balance_cents),
      booked: Number(row.booked),
    })),
    ledger: new Map(
      ledger.map((row) => [
        text(row.order_id),
        {
          charges: Number(row.charges),
          declines: Number(row.declines),
          refunds: Number(row.refunds),
          net: Number(row.net),
        },
      ]),
    ),
    dishes: dishes.map((row) => ({
      id: text(row.id),
      total: Number(row.portions_total),
      left: Number(row.portions_left),
      reserved: Number(row.reserved),
    })),
    menuLog: menuLog.map((row) => ({
      dish: text(row.dish),
      kind: text(row.kind),
      priceCents: Number(row.price_cents),
      orderId: textOrNull(row.order_id),
    })),
    tickets: states,
    couriers: couriers.map((row) => ({
      id: text(row.id),
      trips: Number(row.trips),
      earned: Number(row.earned_cents),
      made: Number(row.made),
      fees: Number(row.fees),
    })),
    deliveries: new Map(deliveries.map((row) => [text(row.order_id), Number(row.number)])),
    trackedStatus: new Map(tracking.map((row) => [text(row.order_id), text(row.says)])),
  }
}

/** A balance must equal the opening balance plus the ledger. A courier's pay must match the deliveries. */
function checkMoney({ accounts, couriers }: Rows, found: Found): void {
  for (const { id, opening, balance, booked } of accounts) {
    const difference = balance - (opening + booked)
    if (difference === 0) continue
    found(
      'moneyCreatedOrLost',
      `${id}: the balance is ${balance} cents but should be ${opening + booked} (${Math.abs(difference)} cents ${difference > 0 ? 'created' : 'lost'})`,
    )
  }
  for (const { id, trips, earned, made, fees } of couriers) {
    if (earned === fees && trips === made) continue
    found(
      'moneyCreatedOrLost',
      `${id}: was paid ${earned} cents for ${trips} trips, but made ${made} trips worth ${fees} cents`,
    )
  }
}

function checkStock({ dishes }: Rows, found: Found): void {
  for (const { id, total, left, reserved } of dishes) {
    if (reserved > total) {
      found(
        'dishesOversold',
        `${id}: ${reserved} portions were sold, but only ${total} existed`,
        reserved - total,
      )
    }
    if (left !== total - reserved) {
      found('stockMiscounted', `${id}: the stock is ${left} but should be ${total - reserved}`)
    }
  }
}

/** Replays the menu log, which lists price changes and accepted orders chronologically. */
function checkPrices({ menuLog }: Rows, found: Found): void {
  const price = new Map<string, number>()
  for (const { dish, kind, priceCents, orderId } of menuLog) {
    if (kind === 'price') price.set(dish, priceCents)
    else if (priceCents !== price.get(dish)) {
      found(
        'outdatedPrice',
        `${orderId}: ${dish} accepted at ${priceCents} cents when it cost ${price.get(dish)}`,
      )
    }
  }
}

/** Compares the records that the four services have of each order. */
function checkOrders(rows: Rows, found: Found): void {
  for (const order of rows.orders) {
    const { id } = order
    const records = recordsOfOrder(rows, id)
    for (const text of lostEvents(order, records)) found('eventsLost', `${id}: ${text}`)
    const halfDone = unfinishedWork(order, records)
    if (halfDone.length > 0) found('halfDone', `${id}: ${halfDone.join('; ')}`)
    const disagree = disagreements(order, records, rows)
    if (disagree.length > 0) found('servicesDisagree', `${id}: ${disagree.join('; ')}`)
  }
}

type AuditedOrder = Rows['orders'][number]
type OrderRecords = ReturnType<typeof recordsOfOrder>

function recordsOfOrder({ ledger, tickets, deliveries }: Rows, id: string) {
  const money = ledger.get(id) ?? { charges: 0, declines: 0, refunds: 0, net: 0 }
  const states = tickets.get(id) ?? new Map<string, number>()
  const ticketCount = [...states.values()].reduce((a, b) => a + b, 0)
  const accepted = states.get('accepted') ?? 0
  const trips = deliveries.get(id) ?? 0
  return { money, states, ticketCount, accepted, trips }
}

/** An event is lost if one service did its work and the next service never reacted. */
function lostEvents(
  order: AuditedOrder,
  { money, states, ticketCount, accepted, trips }: OrderRecords,
): string[] {
  const { status, payment, kitchen } = order
  return [
    money.charges + money.declines === 0 && 'payment never received the order',
    ticketCount === 0 && 'the restaurant never received the order',
    payment === null &&
      money.charges + money.declines > 0 &&
      'the order service never received the reply from payment',
    kitchen === null &&
      ticketCount > (states.get('new') ?? 0) &&
      'the order service never received the reply from the restaurant',
    status === 'confirmed' && trips === 0 && 'delivery never received the confirmation',
    status === 'confirmed' && trips > 0 && 'the order service was never notified of the delivery',
    status === 'cancelling' &&
      payment === 'charged' &&
      money.refunds === 0 &&
      'payment never received the cancellation',
    status === 'cancelling' &&
      kitchen === 'accepted' &&
      accepted > 0 &&
      'the restaurant never received the cancellation',
    status === 'cancelling' &&
      order.refunded === 0 &&
      money.refunds > 0 &&
      'the order service was never notified of the refund',
    status === 'cancelling' &&
      order.returned === 0 &&
      (states.get('returned') ?? 0) > 0 &&
      'the order service was never notified of the returned portions',
  ].filter((text) => text !== false)
}

function unfinishedWork(order: AuditedOrder, { money, accepted }: OrderRecords): string[] {
  const { status } = order
  return [
    order.endedAtMs === null && `stuck in status "${status}"`,
    status === 'cancelled' && money.net < 0 && `cancelled, but ${-money.net} cents were not refunded`,
    status === 'cancelled' && accepted > 0 && 'cancelled, but its portions were not returned to stock',
  ].filter((text) => text !== false)
}

function disagreements(
  order: AuditedOrder,
  { money, ticketCount, accepted, trips }: OrderRecords,
  { trackedStatus }: Rows,
): string[] {
  const { id, status, payment } = order
  const expected = status === 'delivered' ? -order.totalCents : 0
  return [
    order.totalCents !== order.quantity * order.priceCents && 'its total is not price times quantity',
    status === 'delivered' &&
      money.net !== expected &&
      `delivered, but the customer paid ${-money.net} cents instead of ${-expected}`,
    status === 'delivered' && accepted !== 1 && `delivered, but the kitchen accepted ${accepted} tickets`,
    status === 'delivered' && trips !== 1 && `delivered, but couriers made ${trips} trips`,
    status === 'cancelled' && trips > 0 && 'cancelled, but a courier was sent',
    status === 'cancelled' && money.net > 0 && `cancelled, but the refund was ${money.net} cents too high`,
    payment === 'charged' && money.charges === 0 && 'marked as charged, but the ledger has no charge',
    payment === 'declined' && money.charges > 0 && 'marked as declined, but the ledger has a charge',
    ticketCount > 1 && `${ticketCount} tickets in the kitchen`,
    order.endedAtMs !== null &&
      trackedStatus.has(id) &&
      trackedStatus.get(id) !== status &&
      `${status}, but the tracking page shows "${trackedStatus.get(id)}"`,
  ].filter((text) => text !== false)
}

/** Each idempotency key must create exactly one order, even if the customer retried the request. */
function checkKeys({ orders, ledger }: Rows, customers: CustomersView, found: Found): void {
  const byKey = new Map<string, string[]>()
  for (const { key, id } of orders) byKey.set(key, [...(byKey.get(key) ?? []), id])
  for (const [key, ids] of byKey) {
    const charges = ids.map((id) => ledger.get(id)?.charges ?? 0).reduce((a, b) => a + b, 0)
    if (charges > 1) found('chargedTwice', `${key}: charged ${charges} times`)
    if (ids.length > 1) found('servicesDisagree', `${key}: one request became ${ids.length} orders`)
  }
  for (const [key, id] of customers.answered) {
    if (byKey.get(key)?.includes(id)) continue
    found('halfDone', `${key}: the customer was promised order ${id}, which does not exist`)
  }
}

function countBy<T>(items: readonly T[], name: (item: T) => string): { state: string; count: number }[] {
  const counts = new Map<string, number>()
  for (const item of items) counts.set(name(item), (counts.get(name(item)) ?? 0) + 1)
  return [...counts].map(([state, count]) => ({ state, count })).sort((a, b) => b.count - a.count)
}
