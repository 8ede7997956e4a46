/**
 * `node buggy-shop.mjs ENTRY URL BUG` puts one bug into each kind of callback in turn. It prints as JSON what
 * the developer would see each time: the default log, and the error that reaches the caller.
 *
 * It is plain JavaScript, because a test runner or a loader would change the length and format of stack traces.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError, holdfast } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { createLocks, defineLeader, lockRows } from 'holdfast/lock'
import { holdfast as onPg } from 'holdfast/pg'
import { createReplica } from 'holdfast/replica'
import { createTwoPhase } from 'holdfast/two-phase'
import pg from 'pg'
import * as v from 'valibot'

const [entry, url, bugName] = process.argv.slice(2)
const hf = entry === 'holdfast/pg' ? onPg(new pg.Pool({ connectionString: url })) : holdfast(url)
const isSqlite = url.startsWith('sqlite:')
const misspelled = [`select totl from orders where card = ${isSqlite ? '?' : '$1'}`, ['secret-card']]

const BUGS = {
  typeError(_tx, order = {}) {
    return order.customer.email // typeError
  },
  async misspelledQuery(tx) {
    await (tx?.query(...misspelled) ?? hf.transaction((own) => own.query(...misspelled))) // misspelledQuery
  },
  async misspelledLock(tx) {
    await (tx ? lockOrder(tx) : hf.transaction(lockOrder)) // misspelledLock
  },
}
const lockOrder = (tx) => lockRows(hf, tx, 'ordrs', { card: 'secret-card' })

let calls = 0
function bug(tx) {
  calls += 1
  return BUGS[bugName](tx)
}
const plainBug = () => bug()
const nothing = () => {}
const refuse = () => {
  throw new HoldfastError('STEP_REFUSED', { reason: 'sold-out' })
}
const once = { retry: { maxAttempts: 1 } }

/** Runs a worker until the bug has been reached `times` times. */
async function work(definitions, times = 3) {
  const worker = hf.worker(definitions)
  await worker.start()
  while (calls < times) await sleep(10)
  await worker.stop()
}

async function retry(definition) {
  await definition.start(hf, undefined)
  await work([definition])
}

async function finish(definition, ...children) {
  await definition.start(hf, undefined)
  await hf.worker([definition, ...children]).drain()
}

async function topicWith(name, ...types) {
  const topic = hf.topic(name, { events: { paid: v.number(), sent: v.number() }, key: () => 'order' })
  for (const type of types) await hf.transaction((tx) => topic.publish(tx, type, 1))
  return topic
}

/** Returns a callback that fails for another reason before it reaches the bug. */
function afterOtherError(callback) {
  let hasFailed = false
  return (tx) => {
    if (hasFailed) return callback(tx)
    hasFailed = true
    throw new Error('the bank returned 503')
  }
}

const CALLED = {
  transaction: () => hf.transaction(bug),
  once: (name) => hf.once({ scope: 'test', idempotencyKey: name }, bug),
  lock: (name) => createLocks(hf).withLock(name, plainBug),
  branch: () => createTwoPhase(hf, { shop: hf }).transaction((tx) => bug(tx.shop)),
  replica() {
    const replica = createReplica(hf, {
      id: 'a',
      members: ['a'],
      collections: { cart: { merge: 'multi-value' } },
    })
    return hf.transaction((tx) => replica.update(tx, 'cart', 'ada', () => bug(tx)))
  },
}

const IN_BACKGROUND = {
  handler: async (name) => work([(await topicWith(name, 'paid')).consumer(name, { paid: bug })]),
  'handler-after-other-error': async (name) =>
    work([(await topicWith(name, 'paid')).consumer(name, { paid: afterOtherError(bug) })]),
  batch: async (name) => work([(await topicWith(name, 'paid', 'sent')).batchConsumer(name, bug)]),
  async 'batch-that-succeeds-singly'(name) {
    const topic = await topicWith(name, 'paid', 'sent')
    await hf.worker([topic.batchConsumer(name, (tx, events) => events.length > 1 && bug(tx))]).drain()
  },
  job: (name) => retry(hf.job(name, plainBug)),
  'job-after-other-error': (name) => retry(hf.job(name, afterOtherError(plainBug))),
  'job-with-one-attempt': (name) => finish(hf.job(name, plainBug, once)),
  'job-transaction': (name) => retry(hf.job(name, (_, job) => job.transaction('save', bug))),
  'on-failure': (name) => retry(hf.job(name, refuse, { onFailure: plainBug })),
  step: (name) => retry(hf.saga(name, (s) => s.step('mail', plainBug))),
  'caught-step': (name) => finish(hf.saga(name, (s) => s.step('mail', plainBug, once).catch(nothing))),
  'transaction-step': (name) => retry(hf.saga(name, (s) => s.transaction('save', bug))),
  'two-phase-step': (name) =>
    retry(hf.saga(name, (s) => s.twoPhase('pay', createTwoPhase(hf, { shop: hf }), (tx) => bug(tx.shop)))),
  pivot: (name) => retry(hf.saga(name, (s) => s.pivot('charge', plainBug))),
  compensation: (name) =>
    retry(hf.saga(name, (s) => s.transaction('save', nothing, { compensate: bug }).then(refuse))),
  confirmation: (name) =>
    retry(hf.saga(name, (s) => s.tcc('card', { try: nothing, confirm: plainBug, cancel: nothing }))),
  'caught-child'(name) {
    const child = hf.job(name, plainBug, once)
    return finish(
      hf.saga('parent', (s) => s.child('child', child, undefined).catch(nothing)),
      child,
    )
  },
  schedule: (name) => work([hf.cron(name, '* * * * * *', bug)]),
  participant(name) {
    const route = sagaStep(hf, { do: bug })
    const fetch = (address, init) => route(new Request(address, init))
    return finish(
      hf.saga(name, (s) => s.http(name, { url: 'http://bank/', compensate: false, fetch, ...once })),
    )
  },
  leader: (name) => work([defineLeader(hf, name, plainBug)], 1),
}

async function observe(places) {
  const seen = {}
  for (const [name, run] of Object.entries(places)) {
    if (isSqlite && /branch|two-phase/.test(name)) continue // two-phase commit needs PostgreSQL
    const log = []
    console.warn = console.error = (line) => log.push(line)
    calls = 0
    try {
      await run(name) // caller
      seen[name] = { log }
    } catch (error) {
      seen[name] = { log, stack: error.stack }
    }
  }
  return seen
}

const report = {
  called: await observe(CALLED),
  inBackground: await observe(IN_BACKGROUND),
  ...(await observe({ refusal: (name) => finish(hf.saga(name, (s) => s.step('reserve', refuse))) })),
}
process.stdout.write(JSON.stringify(report), () => process.exit())
