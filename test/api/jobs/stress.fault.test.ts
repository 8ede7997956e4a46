/** A backlog of quick, slow and failing jobs on real processes, with kills, stops, cancellations and limits. */
import { readFileSync, writeFileSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { endLeases } from '#support/leases'
import { startFixture } from '#support/process'
import { until } from '#support/wait'
import { defineJobs, type Entry, failsOnce, keyOf, kindOf, LIMIT, record, writes } from './stress-jobs.ts'

const COUNT = 2_400
const NUMBERS = Array.from({ length: COUNT }, (_, n) => n)

it('runs each job once and within its limits, while workers are killed and stopped', async () => {
  await using fresh = await freshHoldfast('postgres')
  const { hf, url, query } = fresh
  const folder = tempFolder('stress')
  onTestFinished(() => folder.remove())
  const ledger = folder.file('ledger')
  writeFileSync(ledger, '')
  const read = (): Entry[] =>
    readFileSync(ledger, 'utf8')
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line))
  await query('create table effect (n integer)')
  const jobs = defineJobs(hf, ledger)
  /** With `slots`, the kinds compete for the worker's slots. */
  async function startWorker(owner: string, ...slots: string[]) {
    const worker = startFixture(new URL('stress-process.ts', import.meta.url), {
      args: [url, ledger, owner, ...slots],
    })
    await worker.line(() => true)
    return { ...worker, owner }
  }
  const workers = await Promise.all([
    startWorker('a'),
    startWorker('b', '8'),
    startWorker('c'),
    startWorker('d', '8'),
  ])
  const handles = await hf.transaction(async (tx) => {
    const started = new Map<number, ReturnType<typeof jobs.plain.get>>()
    for (const [kind, job] of Object.entries(jobs)) {
      const numbers = NUMBERS.filter((n) => kindOf(n) === kind)
      const some = await job.startMany(
        tx,
        numbers.map((input) => ({ input })),
      )
      for (const [i, { id }] of some.entries()) started.set(numbers[i] as number, job.get(id))
    }
    return started
  })

  const cancelled = new Set<number>()
  for (const [index, worker] of workers.entries()) {
    await until(() => read().length > (index + 1) * 700)
    if (index === workers.length - 1) await startWorker('e')
    if (index % 2 === 1) expect(await worker.kill('SIGTERM')).toEqual({ code: 0, signal: null })
    else {
      await worker.kill()
      record(ledger, { event: 'killed', pid: worker.pid })
      await endLeases(hf, { owner: worker.owner })
    }
    // Cancel jobs at different stages: finishing, running, and about to be claimed.
    for (let i = 0; i < 12; i++) {
      const n = (read().findLast((entry) => entry.event === 'begin')?.n ?? 0) + (i % 4) * 9
      if (await handles.get(n)?.cancel()) cancelled.add(n)
    }
  }

  const results = await Promise.all(
    NUMBERS.map((n) =>
      handles
        .get(n)
        ?.result()
        .catch((error) => error.code),
    ),
  )
  expect(cancelled.size).toBeGreaterThan(0)
  expect(results).toEqual(NUMBERS.map((n) => (cancelled.has(n) ? 'WORK_CANCELLED' : n * 2)))
  expect(faultsOf(read())).toEqual([])
  const written = (await query<{ n: number }>('select n from effect order by n')).map(({ n }) => n)
  expect(written).toEqual(NUMBERS.filter((n) => writes(n) && (!cancelled.has(n) || written.includes(n))))
})

function faultsOf(entries: readonly Entry[]): string[] {
  const killed = new Set(entries.flatMap(({ event, pid }) => (event === 'killed' ? pid : [])))
  let running: Begin[] = []
  const begun: Begin[] = []
  const faults: string[] = []
  for (const entry of entries) {
    if (entry.event === 'killed') running = running.filter(({ pid }) => pid !== entry.pid)
    else if (entry.event === 'end') running = running.filter(({ n }) => n !== entry.n)
    else {
      faults.push(...faultsOfBegin(entry, running, begun, killed))
      running.push(entry)
      begun.push(entry)
    }
  }
  return faults
}

type Begin = Extract<Entry, { event: 'begin' }>

function faultsOfBegin(
  entry: Begin,
  running: Begin[],
  begun: Begin[],
  killed: ReadonlySet<number>,
): string[] {
  const { n, idempotencyKey } = entry
  const isOfKind = (other: Begin) => kindOf(other.n) === kindOf(n)
  const isOfKey = (other: Begin) => kindOf(n) === 'keyed' && isOfKind(other) && keyOf(other.n) === keyOf(n)
  const earlier = begun.filter((other) => other.n === n)
  const checks = {
    'runs beside itself': running.some((other) => other.n === n),
    'runs again without a crash': earlier.filter(({ pid }) => !killed.has(pid)).length > Number(failsOnce(n)),
    'has a new idempotency key': earlier.some((other) => other.idempotencyKey !== idempotencyKey),
    'exceeds the limit': kindOf(n) === 'limited' && running.filter(isOfKind).length >= LIMIT,
    'runs beside another job of its key': running.some(isOfKey),
    // A job that has begun gives up its key's slot only while it waits for a retry.
    'runs again after a later job of its key':
      earlier.length > 0 && !failsOnce(n) && (begun.findLast(isOfKey)?.n ?? n) !== n,
  }
  return Object.entries(checks).flatMap(([fault, isFound]) => (isFound ? `${n} ${fault}` : []))
}
