import type pg from 'pg'

/** Row `i` has the timestamp `START_MS + i`. */
export const START_MS = 1_700_000_000_000

const JOB_KINDS = 10
const PAYLOAD = `'{"order":"order-' || i || '","card":"4242","note":"' || repeat(md5(i::text), 4) || '"}'`

/**
 * Fills the tables. Rare reasons, topics and states appear in the oldest rows, which is the slowest case for
 * a filtered list that shows the newest rows first.
 */
export async function fill(pool: pg.Pool, rows: number): Promise<void> {
  await Promise.all([
    pool.query(`insert into holdfast.holdfast_dead_letter (id, source, partition_no, attempts,
      failed_at_ms, message_id, topic, message_key, payload, reason, cause)
      select lpad(i::text, 36, '0'), 'inbox/group-' || i % 3, i % 8, 20, ${START_MS} + i, 'm' || i,
        case when i <= 5 then 'rare' else 'topic-' || i % 4 end, 'order-' || i, ${PAYLOAD}, 'declined',
        case when i between 6 and 20 then 'rare' when i between 21 and ${rows / 10} then 'old' else 'common' end
      from generate_series(1, ${rows}) as i`),
    pool.query(`insert into holdfast.holdfast_queue_message (log_offset, published_at_ms, appended_at_ms, partition_no, topic, message_id, message_key, payload)
        select i, ${START_MS} + i, ${START_MS} + i, i % 16, 'topic-' || i % 4, 'm' || i, 'order-' || i, ${PAYLOAD} from generate_series(1, ${rows / 5}) as i;
      insert into holdfast.holdfast_outbox (name, partition_no, message_id, topic, message_key, payload)
        select 'backlog', i % 16, 'm' || i, 'topic-0', 'order-' || i, ${PAYLOAD} from generate_series(1, ${rows}) as i;
      insert into holdfast.holdfast_saga (id, incarnation, name, phase, begun, started_at_ms, ended_at_ms, held_epoch, input, reason, cause, waits_for)
        select 'order-' || i, i, 'saga-' || i % 3,
          case when i <= 20 then 'stuck' when i % 2 = 0 then 'completed' else 'forward' end, 1, ${START_MS} + i,
          case when i > 20 and i % 2 = 0 then ${START_MS} + i end, case when i % 200 = 101 then 1 end, ${PAYLOAD},
          case when i <= 20 then '{"group":"3fa2c19b70","headline":"declined","message":"declined"}' end,
          case when i <= 20 then '3fa2c19b70' end, case when i <= 20 then null when i % 10 = 1 then 'retry' when i % 2 = 1 then 'signal' end
        from generate_series(1, ${rows / 10}) as i;
      insert into holdfast.holdfast_saga_call (incarnation, position, begin_order, stage, kind, step, ids_drawn, outcome, attempts, failures, began_at_ms)
        select i, n, n, 1, 'step', 'step-' || n, 0, 'done', 0, 0, ${START_MS} + i from generate_series(1, ${rows / 10}) as i, generate_series(1, 3) as n`),
    pool.query(`insert into holdfast.holdfast_saga (id, incarnation, name, kind, saga_key, phase, begun,
          started_at_ms, due_at_ms, claimed_at_ms, ended_at_ms, input, retention_ms)
        select 'job-' || i, ${rows} + i, 'job-' || i % ${JOB_KINDS}, 'job', 'customer-' || i, case when is_done then 'completed' else 'forward' end,
          is_done::int, ${START_MS} + i, case when is_done then null when i % 7 = 0 then ${2 * START_MS} else ${START_MS} + i end,
          case when is_done then ${START_MS} + i end, case when is_done then ${START_MS} + i + 5 end, ${PAYLOAD}, ${START_MS}
        from generate_series(1, ${rows}) as i, lateral (select i <= ${rows * 0.8} as is_done) as d;
      insert into holdfast.holdfast_saga_runner (name, owner, kind) select 'job-' || k, '', 'job' from generate_series(0, ${JOB_KINDS - 1}) as k;
      insert into holdfast.holdfast_history (at_ms, scope, handled, retried, failed, longest_wait, backlog)
        select (${Math.floor(Date.now() / 60_000)}::bigint - m) * 60000, case when k < 0 then '' else 'saga/job-' || k end, 100, 2, 1, 0, 500
        from generate_series(1, 1440) as m, generate_series(-1, ${JOB_KINDS - 1}) as k`),
  ])
  await pool.query('vacuum analyze')
  await pool.query('checkpoint')
}

export type Read = readonly [name: string, input?: unknown]

const after = `${START_MS + 500}:`

/** The requests that the studio's pages send periodically while they are open in a browser. */
export const VIEWS: Readonly<Record<string, Read>> = {
  now: ['now'],
  'outbox and queue': ['delivery'],
  'ready messages': ['messages', { filter: { state: 'ready' } }],
  'gave up': ['gaveUp'],
  kinds: ['kinds'],
  schedules: ['schedules'],
  history: ['history'],
  fences: ['fences'],
  'dead letters': ['deadLetters'],
  sagas: ['sagas'],
  'one saga': ['saga', 'order-7'],
  locks: ['locks'],
  'two-phase': ['twoPhase'],
}

export const SEARCHES: Readonly<Record<string, Read>> = {
  find: ['find', 'order-4711'],
  'find, old key': ['find', 'customer-7'],
  'retained events': ['events', { key: 'order-4711' }],
  'dead letters, search': ['deadLetters', { filter: { search: 'nothing' } }],
  'dead letters, search that matches all': ['deadLetters', { filter: { search: 'order' } }],
  'sagas, search': ['sagas', { filter: { search: 'nothing' } }],
  'ready messages, search': ['messages', { filter: { state: 'ready', search: 'order-47' } }],
}

export const FILTERED: Readonly<Record<string, Read>> = {
  'dead letters, deep page': ['deadLetters', { after }],
  'dead letters, rare reason': ['deadLetters', { filter: { cause: 'rare' } }],
  'dead letters, old group': ['deadLetters', { filter: { cause: 'old', topic: 'topic-1' } }],
  'dead letters, deep page of a group': [
    'deadLetters',
    { filter: { cause: 'common', topic: 'topic-1' }, after },
  ],
  'dead letters, rare topic and source': [
    'deadLetters',
    { filter: { topic: 'rare', source: 'inbox/group-1' } },
  ],
  'dead letters, key': ['deadLetters', { filter: { key: 'order-7' } }],
  'history of a kind': ['history', { id: 'saga/job-1' }],
  'jobs of a kind': ['sagas', { filter: { name: 'job-1' } }],
  'jobs of a kind, scheduled': ['sagas', { filter: { name: 'job-1', state: 'scheduled' } }],
  'jobs of a kind, queued': ['sagas', { filter: { name: 'job-1', state: 'queued' } }],
  'sagas, deep page': ['sagas', { after }],
  'sagas, stuck': ['sagas', { filter: { state: 'stuck' } }],
  'sagas, retrying': ['sagas', { filter: { waitsFor: 'retry' } }],
}
