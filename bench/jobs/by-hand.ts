/**
 * The upper limit: hand-written SQL with the guarantees that a job has in Holdfast. A claim and an end check the worker's lease.
 * An end also checks the job's epoch and a cancellation, and keeps the result. A job's write commits once,
 * in a transaction that could contain any statements of the application.
 *
 * It has no retries, priorities or limits, and each turn waits for its slowest job.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { inTransaction } from '../lib/in-transaction.ts'
import { openPool } from '../lib/server.ts'
import { effectOf, type Input, kindOf, namesOf, type Open } from './queue.ts'

const TABLES = `create table if not exists lease as select 'worker' as name, 1 as epoch;
  create table if not exists job (id text primary key default gen_random_uuid(), name text not null, input text, output text,
    epoch bigint not null default 0, holder text, is_cancelled boolean not null default false,
    due_at timestamptz not null default clock_timestamp(), ended_at timestamptz);
  create index if not exists job_due on job (due_at) where holder is null and ended_at is null;
  create index if not exists job_held on job (holder) where holder is not null;
  create index if not exists job_ended on job (ended_at) where ended_at is not null;
  create table if not exists job_write (id text primary key)`

const PLANNER =
  '-c plan_cache_mode=force_generic_plan -c enable_seqscan=off -c enable_bitmapscan=off -c jit=off'

const LEASE = "held as (select from lease where name = 'worker' and epoch = 1 for key share)"

const END_AND_CLAIM = `with ${LEASE},
  ended as (update job set holder = null, ended_at = now(), output = ($3::text[])[array_position($1, id)]
    where id = any($1::text[]) and epoch = ($2::bigint[])[array_position($1, id)] and not is_cancelled and exists (select from held))
  update job set holder = 'worker', epoch = epoch + 1
  where id = any(array(select id from job where holder is null and ended_at is null and due_at <= now() and name = any($4::text[])
      order by due_at limit $5 for update skip locked))
    and exists (select from held) returning id, epoch, input`

const MARK = `with ${LEASE}
  insert into job_write select id from job where id = $1 and epoch = $2 and exists (select from held) for key share
  on conflict do nothing`

const ADD = 'insert into job (name, input) select * from unnest($1::text[], $2::text[])'

const POLL_MS = 5

type Claimed = Record<'id' | 'epoch' | 'input', string>

export const byHand: Open = async ({ url, slots, connections, kinds, writes }, work) => {
  const pool = openPool(url, connections, { options: PLANNER })
  await pool.query(TABLES)

  async function runJob({ id, epoch, input: json }: Claimed): Promise<string | null> {
    const input: Input = JSON.parse(json)
    if (writes)
      await inTransaction(pool, async (tx) => {
        const { rowCount } = await tx.query({ name: 'mark', text: MARK, values: [id, epoch] })
        if (rowCount === 1) await tx.query(effectOf(input))
      })
    return JSON.stringify(await work(input)) ?? null
  }

  async function runTurns(): Promise<never> {
    for (let jobs: Claimed[] = [], outputs: (string | null)[] = []; ;) {
      const values = [
        jobs.map(({ id }) => id),
        jobs.map(({ epoch }) => epoch),
        outputs,
        namesOf(kinds),
        slots,
      ]
      jobs = (await pool.query<Claimed>({ name: 'turn', text: END_AND_CLAIM, values })).rows
      outputs = await Promise.all(jobs.map(runJob))
      if (jobs.length === 0) await sleep(POLL_MS)
    }
  }

  function addMany(inputs: readonly Input[]): Promise<unknown> {
    const values = [inputs.map((input) => kindOf(input, kinds)), inputs.map((input) => JSON.stringify(input))]
    return pool.query({ name: 'add', text: ADD, values })
  }

  return {
    add: (input) => addMany([input]),
    addMany,
    startWorker: async () => void runTurns(),
    close: () => pool.end(),
  }
}
