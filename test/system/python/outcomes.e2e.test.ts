/**
 * The table of outcomes in docs/services/participants.md, for TypeScript and Python, over HTTP and Thrift, for
 * events and every phase of a step. In each case, the first attempt meets the fault, and later attempts do not.
 */
import { createServer } from 'node:http'
import { type Holdfast, holdfast, type OwnTransaction, sql } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { startWork } from '../../../src/primitives/thrift/idl.ts'
import { holdfast as cli } from '../../cli/run.ts'
import { serve } from '../../cli/serving.ts'
import { listen } from '../../participant/listen.ts'
import { startPython } from './python.ts'

interface Fault {
  /** The handler runs these statements. */
  readonly sql?: readonly string[]
  readonly throws?: true
  /** The process lacks the handler. */
  readonly isOld?: true
  readonly urlSuffix?: string
  readonly schema?: string
  readonly token?: string
  /** Something else answers. Over Thrift, the reply is empty. */
  readonly answer?: readonly [status: number, type: string, body: string]
}

const SITUATIONS: readonly [situation: string, outcome: 'done' | 'waits' | 'counts', fault: Fault][] = [
  ['the handler succeeds', 'done', {}],
  ['the code is missing', 'waits', { isOld: true }],
  ['the database is unavailable', 'waits', { urlSuffix: '_away' }],
  ['the database is read-only', 'waits', { urlSuffix: '?options=-cdefault_transaction_read_only%3Don' }],
  ['the tables are not migrated', 'waits', { schema: 'not_migrated' }],
  [
    'the connection is lost',
    'waits',
    { sql: ['select pg_terminate_backend(pg_backend_pid()), pg_sleep(60)'] },
  ],
  ['the token is wrong', 'waits', { token: 'the token of next year' }],
  ['a maintenance page answers', 'waits', { answer: [200, 'text/html', '<h1>Back soon</h1>'] }],
  ['the route is missing', 'waits', { answer: [404, 'text/plain', 'Not Found'] }],
  ['a proxy has no server', 'waits', { answer: [502, 'text/plain', 'Bad Gateway'] }],
  ['the answer is not positive', 'counts', { answer: [200, 'application/json', '{"handled":false}'] }],
  ['the handler throws', 'counts', { throws: true }],
  ['a statement is wrong', 'counts', { sql: ['select from missing_table'] }],
  ['a statement times out', 'counts', { sql: ['set local statement_timeout = 20', 'select pg_sleep(60)'] }],
  ['a lock times out', 'counts', { sql: ["do 'begin raise lock_not_available; end'"] }],
]
const TARGETS = ['typescript', 'python-http', 'python-thrift']
const PHASES = ['event', 'do', 'compensate', 'try', 'confirm', 'cancel']
const TOKEN = 'a token for the tests'

const CASES = SITUATIONS.flatMap(([situation, outcome, fault]) =>
  TARGETS.flatMap((target) =>
    PHASES.map((phase) => ({ id: `${target}, ${phase}: ${situation}`, target, phase, outcome, fault })),
  ),
).filter(({ target, phase, outcome, fault }) => {
  if (target === 'python-thrift') return fault.answer === undefined || outcome === 'counts'
  if (target !== 'typescript') return true
  // `sagaStep` has no token. A consumer has no transport, and reads its events from its own database.
  return !fault.token && (phase !== 'event' || !(fault.answer ?? fault.urlSuffix ?? fault.schema))
})
type Case = (typeof CASES)[number]

it('gives each situation the same outcome everywhere', async () => {
  await using db = await freshHoldfast('postgres')
  for (const statement of LEDGER) await db.query(statement)
  const [http, thrift] = (await startPython('outcomes_service.py', db.url, TOKEN).firstLine).split(' ')
  await using typescript = await listen(createServer(toNodeHandler((request) => answerStep(db, request))))
  await using refuser = await listen(
    createServer((_, response) => response.writeHead(409).end('{"error":{"code":"STEP_REFUSED"}}')),
  )
  const retry = { maxAttempts: 1, maxDelayMs: 100 }
  const { client, stop } = await serve({
    store: db.url,
    services: {
      refuser: { url: refuser.url },
      typescript: { url: typescript.url },
      'python-http': { url: `http://127.0.0.1:${http}`, token: TOKEN, topics: ['python-http'], retry },
      'python-thrift': {
        url: `thrift://127.0.0.1:${thrift}`,
        token: TOKEN,
        topics: ['python-thrift'],
        retry,
      },
    },
  })
  const topics = new Map(TARGETS.map((name) => [name, topicOf(db.hf, name, 'happened')]))
  for (const one of CASES) {
    if (one.phase === 'event')
      await db.hf.transaction((tx) => topics.get(one.target)?.publish(tx, 'happened', one))
    else await client.call(startWork, { name: 'transaction', id: one.id, inputJson: declare(one) })
  }

  // All events of the TypeScript consumer meet old code first.
  const old = holdfast(db.url)
  await old.worker([topicOf(old, 'typescript', 'older').consumer('ts', { older() {} }, { retry })]).start()
  const status = async () => (await cli(['status', '--store', db.url])).out
  await until(async () => /for a handler/.test(await status()), { intervalMs: 200 }).finally(() =>
    old.close(),
  )
  const happened = (tx: OwnTransaction, one: Case) => work(tx, one, 'event', faultOf(one, 'event'))
  const consumer = topics.get('typescript')?.consumer('ts', { happened }, { retry })
  await db.hf.worker(consumer ? [consumer] : []).start()

  const observe = async () =>
    Object.fromEntries((await db.query<{ id: string }>(OBSERVED)).map(({ id, ...seen }) => [id, seen]))
  await until(async () => Object.keys(await observe()).length === CASES.length, { intervalMs: 200 })
  await stop()
  expect(await observe()).toEqual(Object.fromEntries(CASES.map((one) => [one.id, expectedOf(one)])))
})

/** An event has only one attempt, so it becomes a dead letter if that attempt counts. */
function expectedOf({ phase, outcome }: Case) {
  const counted = Number(outcome === 'counts')
  const effects = {
    event: counted ? null : 'event',
    do: 'do',
    compensate: 'do compensate',
    try: 'try confirm',
    confirm: 'try confirm',
    cancel: 'try cancel',
  }[phase]
  return { counted, effects }
}

/** The journal forgets the failures of a call when the call ends, so a trigger keeps them. */
const LEDGER = [
  'create table effect (id text, phase text, n serial)',
  'create table counted (incarnation bigint, failures integer)',
  `create function keep() returns trigger language plpgsql as
    'begin insert into public.counted values (new.incarnation, new.failures); return null; end'`,
  'create trigger keep after insert or update on holdfast.holdfast_work_call for each row execute function keep()',
]

const OBSERVED = `select *, (select string_agg(phase, ' ' order by n) from effect where id = ended.id) as effects
  from (
    select id, (select max(failures) from counted where incarnation = s.incarnation) as counted
      from holdfast.holdfast_work as s where phase not in ('forward', 'compensating')
    union select id, 0 from effect where phase = 'event'
    union select message_key, 1 from holdfast.holdfast_dead_letter
  ) as ended`

function declare(one: Case): string {
  const kind = ['do', 'compensate'].includes(one.phase) ? 'compensated' : 'tcc'
  const refusal = ['compensate', 'cancel'].includes(one.phase) ? [{ service: 'refuser', action: 'a' }] : []
  return JSON.stringify({ steps: [{ service: one.target, action: kind, kind, input: one }, ...refusal] })
}

function topicOf(hf: Holdfast<OwnTransaction>, name: string, type: string) {
  return hf.topic(name, { events: { [type]: v.any() }, key: (one) => one.id })
}

const seen = new Set<string>()

function faultOf(one: Case, phase: string): Fault {
  if (phase !== one.phase || seen.has(one.id)) return {}
  seen.add(one.id)
  return one.fault
}

async function work(tx: OwnTransaction, { id }: Case, phase: string, fault: Fault): Promise<void> {
  await tx.execute(sql`insert into effect values (${id}, ${phase})`)
  for (const statement of fault.sql ?? []) await tx.execute(statement)
  if (fault.throws) throw new Error('a bug')
}

async function answerStep(db: FreshHoldfast, request: Request): Promise<Response> {
  const [one, phase] = [(await request.clone().json()) as Case, request.headers.get('holdfast-phase') ?? '']
  const fault = faultOf(one, phase)
  const { answer, urlSuffix = '', schema, isOld } = fault
  if (answer) return new Response(answer[2], { status: answer[0], headers: { 'content-type': answer[1] } })
  const own = urlSuffix || schema ? holdfast(db.url + urlSuffix, { schema }) : undefined
  const run = (tx: OwnTransaction) => work(tx, one, phase, fault)
  const [plain, tcc] = [
    { do: run, compensate: run },
    { try: run, confirm: run, cancel: run },
  ]
  const others = phase in plain ? tcc : plain
  const step = { ...(isOld ? others : { ...plain, ...tcc }), timeoutMs: 120_000 }
  return sagaStep(own ?? db.hf, step)(request).finally(() => own?.close())
}
