/**
 * Lives through one plan, in three parts:
 * 1. The events of the timeline happen, each while customers send requests.
 * 2. The faults stop, and the last version is deployed. All work must end without an operator.
 * 3. An operator clears what gave up, and years pass. The tables must be small again.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { inspect } from 'node:util'
import { query, STEP_RETENTION_MS } from './application.ts'
import { audit, type Outcome } from './audit.ts'
import { checkCostUnderSnapshot, compareCost, measureCost } from './cost.ts'
import { placeOrder, sendSignals, serveCustomers } from './customers.ts'
import { type Dice, diceOf } from './dice.ts'
import { had, isActive, type Violation } from './ledger.ts'
import {
  checkCleanup,
  checkRetention,
  checkSlots,
  checkStatus,
  checkTableSizes,
  observeSagas,
} from './observe.ts'
import { ACTIONS, act, actOnSagas, operate, retryOne } from './operator.ts'
import { DAY_MS, HOUR_MS, makeOrder, type Plan, type TimelineEvent } from './plan.ts'
import { allPages, Production } from './production.ts'

/** Work counts as hanging if nothing has ended for this long. */
const PATIENCE_MS = 45_000

export async function live(plan: Plan): Promise<Outcome> {
  const production = new Production(plan.application)
  const { ledger } = production
  const year = new Year(production)
  try {
    await production.start()
    await year.run(plan).catch((error: unknown) => {
      ledger.report('calls and processes do not fail', ledger.events.at(-1)?.text ?? '', inspect(error))
    })
    return { ledger, effects: await production.effects(), deadLetters: [] }
  } finally {
    await production.stop()
  }
}

class Year {
  readonly #production: Production
  /** Transactions that stay open during the next events, and then commit. */
  readonly #transactions: Promise<unknown>[] = []
  #snapshot: { end(): Promise<void> } | undefined

  constructor(production: Production) {
    this.#production = production
  }

  async run({ application, timeline, measuresCost, seed: yearSeed }: Plan): Promise<void> {
    const production = this.#production
    const { ledger } = production
    if (application.library !== 'pg') ledger.situations.add('an ORM is used')
    const firstCost = measuresCost && (await this.#withoutWorkers(() => measureCost(production)))
    for (const event of timeline) {
      const { seed, ...shown } = event
      ledger.events.push({ atMs: ledger.now(), text: JSON.stringify(shown) })
      const dice = diceOf(seed)
      await this.#happen(event, dice, () => serveCustomers(production, event.number, diceOf(seed + 1)))
      await sendSignals(production, () => dice.chance(0.25))
      if (event.number % 4 === 3) await checkSlots(production)
    }
    await this.#calmDown()
    if (ledger.violations.length === 0) await this.#clearFailures(diceOf(yearSeed))
    await production.tell('stop')
    if (ledger.violations.length === 0) await this.#outliveRetention()
    if (!firstCost) return
    compareCost(production, firstCost, await measureCost(production))
    await checkCostUnderSnapshot(production)
  }

  async #happen(event: TimelineEvent, dice: Dice, customers: () => Promise<void>): Promise<unknown> {
    const production = this.#production
    const { ledger, database, application } = production
    const underLoad = (work: Promise<unknown>) => Promise.all([work, customers()])
    switch (event.kind) {
      case 'begin deploy': {
        const next = production.version + (event.isRollback ? -1 : 1)
        return underLoad(production.beginDeploy(next in application.versions ? next : production.version))
      }
      case 'finish deploy':
        return underLoad(production.finishDeploy())
      case 'restart':
        await this.#startBacklog(event.number)
        return underLoad(this.#restart(production.workersOf(event.service), event.times))
      case 'kill':
        await customers()
        await this.#startBacklog(event.number)
        ledger.situations.add('a worker is killed')
        ledger.crashes.push(ledger.now())
        return production.replace([dice.pick(production.workersOf(event.service))])
      case 'only drain':
        return this.#withoutWorkers(async () => {
          await this.#jump(event.days * DAY_MS)
          await underLoad(production.tell('drain', production.workersOf('shop')))
          await checkCleanup(production)
          await checkRetention(production)
        })
      case 'other services':
        production.otherServices.condition = event.condition
        return customers()
      case 'open transaction':
        this.#openTransaction(event.number, dice)
        return customers()
      case 'open snapshot': {
        await this.#snapshot?.end()
        const client = await database.connect()
        this.#snapshot = client
        return underLoad(client.query('begin isolation level repeatable read; select from effect limit 1'))
      }
      case 'operator':
        return underLoad(operate(production, dice))
      case 'time passes':
        return this.#passTime(event.hours * HOUR_MS, dice, customers)
      case 'retention nearly ends':
        ledger.situations.add('a retention nearly ends')
        return this.#passTime(application.retentionMs.shop - HOUR_MS, dice, customers)
      case 'move':
        return this.#move(event.withSequences, customers)
      case 'migrate': {
        const migrated = database.upgradeTables().then(() => production.command('migrate'))
        const [{ code, output }] = await Promise.all([migrated, customers()])
        return code === 0 || ledger.report('calls and processes do not fail', 'migrate', output)
      }
    }
  }

  async #passTime(ms: number, dice: Dice, customers: () => Promise<void>): Promise<void> {
    const production = this.#production
    production.ledger.crashes.push(production.ledger.now()) // all leases expire
    await this.#jump(ms)
    // The timers of the processes do not jump, but a worker cleans up when it starts.
    await Promise.all([this.#restart([dice.pick(production.workers)], 1), customers()])
    await production.database.query('vacuum analyze')
    await checkRetention(production)
  }

  /** Gives the workers time to begin it, so that the next stop or kill finds prefetched jobs. */
  async #startBacklog(event: number): Promise<void> {
    const { shop, ledger } = this.#production
    const ids = Array.from({ length: 150 }, (_, n) => `letter-${event}-${n}`)
    await shop.letter.startMany(
      shop.hf,
      ids.map((id) => ({ id, input: id })),
    )
    const leaflets = ids.map((id) => `leaflet-${id}`)
    await shop.leaflet.startMany(
      shop.hf,
      leaflets.map((id) => ({ id, input: id })),
    )
    ledger.letters.push(...ids, ...leaflets)
    await sleep(300)
  }

  async #restart(workers: Production['workers'], times: number): Promise<void> {
    for (let i = 0; i < times; i++) {
      await this.#production.tell('stop', workers)
      await this.#production.tell('start', workers)
      await sleep(300)
    }
  }

  async #withoutWorkers<T>(work: () => Promise<T>): Promise<T> {
    await this.#production.tell('stop')
    const result = await work()
    await this.#production.tell('start')
    return result
  }

  /** No request lasts for days, so the open ones end first. */
  async #jump(ms: number): Promise<void> {
    await Promise.all(this.#transactions.splice(0))
    await observeSagas(this.#production)
    this.#production.database.jump(ms)
  }

  /** A request that locks a row, repeats the start of the latest sagas, and commits late. */
  #openTransaction(event: number, dice: Dice): void {
    const { ledger, shop } = this.#production
    const order = makeOrder(`order-${event}-9`, dice)
    const recent = [...ledger.orders.values()].filter(
      (r) => r.acceptedAtMs && ledger.now() - r.sentAtMs < HOUR_MS,
    )
    const placed = placeOrder(this.#production, order, async (tx) => {
      // A saga that an operator purges would rightly start again.
      for (const { order: again, unsentSignals, seen, actions } of recent.slice(-6))
        if (isActive(seen.state) && actions.length + unsentSignals.length === 0)
          await shop.sagas[again.saga].start(tx, again, { id: again.id })
      await query(tx, 'select from stock order by customer for update')
      await sleep(2_500)
    })
    placed.catch(() => {}) // it is awaited later
    this.#transactions.push(placed)
  }

  async #move(withSequences: boolean, customers: () => Promise<void>): Promise<void> {
    const production = this.#production
    await Promise.all([...this.#transactions.splice(0), this.#snapshot?.end()])
    await production.tell('stop')
    await production.closeWeb()
    await production.database.move(withSequences)
    production.openWeb()
    await sendSignals(production, () => true)
    await Promise.all([production.replace(production.workers), customers()])
    // The team has run `doctor` only after the first requests, and follows its advice.
    const { output } = await production.command('doctor', '--json')
    for (const [remedy] of output.matchAll(/select setval\(.*?;/gi))
      await production.database.query(JSON.parse(`"${remedy}"`))
  }

  async #calmDown(): Promise<void> {
    const production = this.#production
    const { ledger, application } = production
    ledger.events.push({ atMs: ledger.now(), text: 'the faults stop' })
    production.otherServices.condition = 'healthy'
    await this.#snapshot?.end()
    await act(production, { action: 'workers.resume', filter: { all: true } })
    ledger.crashes.push(ledger.now()) // all leases expire
    await this.#jump(DAY_MS) // delayed events become due
    await production.beginDeploy(application.versions.length - 1)
    await production.finishDeploy()
    const { deadLetters } = await this.#settle()
    if (ledger.violations.length > 0) return
    await checkRetention(production)
    const gaveUp = [...ledger.orders.values()]
      .filter((record) => !had(record, 'data.erase'))
      .find(
        ({ isSagaDeleted, seen, order }) =>
          !isSagaDeleted &&
          ledger.now() - seen.activeAtMs < application.retentionMs.shop &&
          (seen.state === 'stuck' || (seen.state === 'failed' && order.saga === 'job')),
      )
    if (gaveUp ?? deadLetters[0])
      await checkStatus(production, false, `${gaveUp?.order.id ?? 'an event'} gave up`)
  }

  /** Waits until the audit finds nothing, or until its findings no longer change. */
  async #settle(): Promise<Outcome> {
    const production = this.#production
    const { ledger, admin } = production
    const sinceMs = ledger.now()
    for (let fewest = Number.POSITIVE_INFINITY, progressMs = 0; ; await sleep(500)) {
      await sendSignals(production, () => true)
      await observeSagas(production)
      const deadLetters = await allPages((paging) => admin.deadLetters(paging))
      const outcome = { ledger, deadLetters, effects: await production.effects() }
      const found = [...audit(outcome), ...(await this.#waitingWork())]
      if (!outcome.effects.some(({ subject, step }) => subject === 'sweep' && Date.parse(step) > sinceMs))
        found.push({
          invariant: 'work ends without an operator',
          subject: 'sweep',
          found: 'it no longer runs',
        })
      if (found.length < fewest) [fewest, progressMs] = [found.length, performance.now()]
      if (found.length > 0 && performance.now() - progressMs < PATIENCE_MS) continue
      ledger.violations.push(...found)
      return outcome
    }
  }

  async #waitingWork(): Promise<Violation[]> {
    const { queueGroups, parked } = await this.#production.admin.overview()
    const sagas = await this.#production.admin.workGroups()
    return [
      ...(queueGroups ?? []).flatMap(({ group, backlog }) => (backlog > 0 ? group : [])),
      ...(parked ?? []).map(({ source }) => source),
      ...(sagas?.groups ?? []).flatMap(({ name, state }) =>
        isActive(state) && name !== 'sweep' ? name : [],
      ),
    ].map((subject) => ({
      invariant: 'work ends without an operator',
      subject,
      found: 'it has waiting work',
    }))
  }

  async #clearFailures(dice: Dice): Promise<void> {
    const production = this.#production
    await ACTIONS['dead-letters.retry'](production, dice)
    for (const record of production.ledger.orders.values())
      if (record.seen.state === 'failed' && !record.isSagaDeleted) await retryOne(production, dice, record)
    await actOnSagas(production, { action: 'work.retry', filter: { state: 'stuck' } })
    await this.#settle()
    await this.#skipMissingCleanup()
    await act(production, { action: 'dead-letters.purge', filter: { all: true } })
    await actOnSagas(production, { action: 'work.purge', filter: { state: 'failed' } })
    await checkStatus(production, true, 'nothing is overdue or has given up')
  }

  /** A retry cannot help a saga that has swallowed its abort, so the operator skips the calls that did not run. */
  async #skipMissingCleanup(): Promise<void> {
    const production = this.#production
    for (;;) {
      const ids = [...production.ledger.orders.values()]
        .filter(({ seen }) => seen.state === 'stuck' && /came after the abort/.test(seen.why))
        .map(({ order }) => order.id)
      if (ids.length === 0) return
      const skipped = await actOnSagas(production, { action: 'work.skip', filter: { ids } })
      if (skipped.length === 0) return
      await this.#settle()
    }
  }

  async #outliveRetention(): Promise<void> {
    const production = this.#production
    await this.#jump(STEP_RETENTION_MS + 100 * DAY_MS)
    await checkStatus(production, false, 'no worker has run the schedules for years')
    await production.tell('drain')
    await production.tell('drain')
    await checkTableSizes(production)
  }
}
