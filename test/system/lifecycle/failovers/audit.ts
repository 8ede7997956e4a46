/**
 * Checks with plain SQL that the surviving database looks as if the lost commits had never happened. Each query
 * returns one row per violation.
 */
import type { LaggingCluster } from '#support/database/lagging-standby'
import type { Invariant, Ledger } from '../ledger.ts'

/** The work that has yet to finish. A schedule never does. */
export const UNFINISHED = `
  select id as subject, state || ' ' || coalesce(waits, reason, '') as found from holdfast.holdfast_work
  where state not in ('completed', 'failed', 'cancelled') and name <> 'report'
  union all select id, 'requested' from holdfast.holdfast_work_request`

const VIEWS = `
  create index on effect (subject, step);
  create index on outside (subject, step);
  analyze;
  create view orders as
    select effect.subject, value as kind, state, output, progress
    from effect left join holdfast.holdfast_work on id = effect.subject
    where step = 'order';
  create function count_of(text, text) returns bigint language sql
    as 'select count(*) from effect where subject = $1 and step = $2';
  create function value_of(text, text) returns text language sql
    as 'select min(value) from effect where subject = $1 and step = $2'`

const lacks = (condition: string, ...steps: string[]) => `
  select subject, step from orders, unnest('{${steps}}'::text[]) as step
  where ${condition} and count_of(subject, step) = 0`

/** Finds shipments whose field at this `position` is not the `expected` value. */
const shipsWithout = (position: number, expected: string) => `
  select subject, value from effect
  where step = 'ship' and split_part(value, ' ', ${position}) <> coalesce(${expected}, '')`

const CHECKS: readonly [Invariant, string, string][] = [
  ['work ends without an operator', 'unfinished', UNFINISHED],
  [
    'work ends without an operator',
    'result() never returned',
    "select subject from outside where step in ('waits', 'result') group by 1 having count(*) = 1",
  ],
  [
    'calls and processes do not fail',
    'failed',
    "select id, reason from holdfast.holdfast_work where state = 'failed' and reason !~ 'out of stock'",
  ],

  ['accepted work takes effect', 'no job or saga', 'select subject from orders where state is null'],
  [
    'accepted work takes effect',
    'a completed job lacks its transaction',
    `${lacks("kind = 'bill' and state = 'completed'", 'first', 'second', 'follow', 'job notice')}
      union ${lacks("kind = 'keyed'", 'keyed')}
      union ${lacks("count_of(subject, 'second') > 0", 'follow')}`,
  ],
  [
    'accepted work takes effect',
    'a job of a backlog and its transaction disagree',
    `select coalesce(id, subject), state
      from (select id, state from holdfast.holdfast_work where name in ('letter', 'leaflet')) as job
      full join (select subject from effect where step = 'letter') as written on subject = id
      where state is distinct from 'completed' or subject is null`,
  ],
  [
    'accepted work takes effect',
    'a completed saga lacks its transaction',
    lacks("kind = 'checkout' and state = 'completed'", 'reserve', 'pack', 'label', 'ship'),
  ],
  [
    'accepted work takes effect',
    'an event was not handled',
    `${lacks("count_of(subject, 'published') > 0", 'single placed', 'batch placed', 'event notice', 'webhook')}
      union ${lacks("count_of(subject, 'second') > 0", 'single billed', 'batch billed')}`,
  ],
  [
    'accepted work takes effect',
    'a debounced job missed the last input',
    `select key, count from counter
      where count::text is distinct from (
        select split_part(value, ' ', 2) from effect where subject = key and step = 'indexed' order by number desc limit 1
      )`,
  ],
  [
    'accepted work takes effect',
    'a step was not compensated exactly if its saga was',
    `select subject, step from orders, unnest('{placed,reserve,hold,pack,label,ship}'::text[]) as step
      where kind = 'checkout' and state in ('completed', 'failed', 'cancelled')
        and count_of(subject, 'undo ' || step) <> case when state = 'completed' then 0 else count_of(subject, step) end`,
  ],

  [
    'no effect happens twice',
    'written twice',
    "select subject, step from effect where step not in ('id', 'indexed', 'fenced') group by 1, 2 having count(*) > 1",
  ],
  [
    'no effect happens twice',
    'another service got two keys',
    `select subject, step from outside
      where step in ('mail', 'charge', 'refund') and split_part(key, ' ', 1) = value_of(subject, 'placed')
      group by 1, 2 having count(distinct key) > 1`,
  ],
  [
    'no effect happens twice',
    'work that was started again got another key',
    `select subject, step from outside
      where step in ('tick', 'event notice')
        or (step = 'job notice' and split_part(key, ' ', 1) = value_of(subject, 'placed'))
      group by subject, step, case when step <> 'tick' then split_part(key, ' ', 1) end
      having count(distinct key) > 1`,
  ],
  [
    'no effect happens twice',
    'an id was issued twice',
    "select value from effect where step = 'id' group by 1 having count(*) > 1",
  ],

  [
    'events of a key stay in order',
    'out of order',
    `select subject, step from (
        select *, split_part(value, ' ', 2)::int - lag(split_part(value, ' ', 2)::int)
          over (partition by step, split_part(value, ' ', 1) order by number) as distance
        from effect where step in ('single placed', 'batch placed')
      ) as handled where distance <> 1`,
  ],
  [
    'ordered jobs of a key stay in order',
    'out of order',
    `select subject, value from (
        select *, value_of(subject, 'published')::int - row_number() over (partition by value order by number) as distance
        from effect where step = 'webhook'
      ) as sent where distance <> 0`,
  ],

  [
    'nothing acts on a lost commit',
    'a write without its order',
    "select subject, step from effect where subject like 'order-%' and count_of(subject, 'order') = 0",
  ],
  [
    'nothing acts on a lost commit',
    'a job used the result of a lost transaction',
    `select subject, output from orders
      where value_of(subject, 'second') <> value_of(subject, 'first')
        or (kind = 'bill' and output !~ value_of(subject, 'first'))`,
  ],
  [
    'nothing acts on a lost commit',
    'a debounced job used a lost input',
    `select subject, value from effect
      where step = 'indexed'
        and value_of(split_part(value, ' ', 1), 'published') is distinct from split_part(value, ' ', 2)`,
  ],
  [
    'nothing acts on a lost commit',
    'the progress is outdated, or comes from a lost commit',
    `select subject, progress from orders
      where (state = 'completed' and kind <> 'keyed' and progress is null)
        or trim('"' from progress) <> case
          when kind = 'bill' then coalesce(value_of(subject, 'first'), '')
          when state <> 'completed' and progress like '"reserved%' then concat('reserved ', value_of(subject, 'reserve'))
          else concat_ws(' ', 'approved', value_of(subject, 'reserve'), value_of(subject, 'approval'))
        end`,
  ],
  [
    'nothing acts on a lost commit',
    'a lost start was undone',
    "select subject, value from effect where step = 'undo placed' and value is distinct from value_of(subject, 'placed')",
  ],
  ['nothing acts on a lost commit', 'a lost transaction', shipsWithout(1, "value_of(subject, 'reserve')")],
  ['nothing acts on a lost commit', "a step's stale result", shipsWithout(6, "value_of(subject, 'reserve')")],
  ['nothing acts on a lost commit', 'a lost signal', shipsWithout(2, "value_of(subject, 'approval')")],
  ['nothing acts on a lost commit', "a child's lost result", shipsWithout(3, "value_of(subject, 'pack')")],
  [
    'nothing acts on a lost commit',
    "a child's lost input",
    `${shipsWithout(4, "subject || ':' || value_of(subject, 'reserve')")}
      union select subject, value from effect
      where step = 'pack' and split_part(value, ':', 1) is distinct from value_of(subject, 'reserve')`,
  ],
  [
    'nothing acts on a lost commit',
    "a participant's lost step",
    shipsWithout(5, "value_of(subject, 'hold')"),
  ],
  [
    'nothing acts on a lost commit',
    'a lost cancellation',
    "select subject, kind from orders where state = 'cancelled' and count_of(subject, 'cancel') = 0",
  ],
  [
    'nothing acts on a lost commit',
    'a fence accepted an older token',
    `select number from (
        select number, value::numeric - lag(value::numeric) over (order by number) as distance
        from effect where step = 'fenced'
      ) as fenced where distance < 0`,
  ],
  [
    // A result that came while the standby lagged, or before an operator's retry, was true at that time.
    'nothing acts on a lost commit',
    'result() contradicts the database',
    `select subject, key, state from outside as result left join orders using (subject)
      where step = 'result'
        and not exists (
          select from outside as lost
          where lost.step = 'failover' and result."atMs" between lost.key::bigint and lost."atMs"
        )
        and not (key = 'WORK_STUCK' and subject in (select subject from outside where step = 'retried'))
        and key <> case
          when state is null then 'WORK_NOT_FOUND'
          when state = 'completed' then value_of(subject, case kind when 'bill' then 'first' else 'reserve' end)
          else 'WORK_' || upper(state)
        end`,
  ],
]

/** Reports each violation to the ledger. Returns how many orders have survived, and how many were lost while they ran. */
export async function audit(cluster: LaggingCluster, ledger: Ledger) {
  await cluster.query('create table outside (subject text, step text, key text, "atMs" bigint)')
  await cluster.query('insert into outside select * from json_populate_recordset(null::outside, $1)', [
    JSON.stringify(ledger.externalEffects),
  ])
  await cluster.query(VIEWS)
  for (const [invariant, description, text] of CHECKS)
    for (const row of await cluster.query(text)) {
      const [subject, ...details] = Object.values(row)
      ledger.report(invariant, subject, [description, ...details].join(': '))
    }
  const [counts] = await cluster.query<Record<'survived' | 'lost', number>>(`
    select
      (select count(*)::int from orders) as survived,
      (select count(distinct subject)::int from outside where step = 'waits' and count_of(subject, 'order') = 0) as lost`)
  return counts as Record<'survived' | 'lost', number>
}
