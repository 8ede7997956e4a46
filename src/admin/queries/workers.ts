/** Lists the consumers and the kinds of work, with the number of processes that run each. */

import { consumerScope, parseConsumerScope } from '../../messaging/consumer-id.ts'
import { consumerIdSql } from '../../messaging/consumer-id-sql.ts'
import { REMOVED, readBrokerConsumers, readConsumerNames } from '../../messaging/inbox/consumer-life-cycle.ts'
import { leaseEnd } from '../../primitives/lease/heartbeat.ts'
import { PAUSED } from '../../primitives/lease/pause.ts'
import { sql } from '../../store/sql/sql.ts'
import { liveRunnersFrom } from '../../work/rows/holders.ts'
import type { WorkerView } from '../model.ts'
import type { BoundedReader } from '../paging/reader.ts'
import { typeOf } from './work-types.ts'

const SHOWN_MAX = 1_000

/** Finds everything that has ever run: consumers in the lease table, and kinds of work in `work_runner`. */
export async function readWorkers({ store, nowMs }: BoundedReader): Promise<WorkerView[]> {
  const lease = store.table('lease')
  const consumerProcesses = sql`
    select count(*)
    from ${lease}
    where scope = id || '/members'
      and ${leaseEnd(store)} > ${nowMs}`
  const runnerProcesses = sql`
    select count(*)
    from ${liveRunnersFrom(store)} and r.name = substr(scopes.id, 6) and scopes.id like 'work/%'`
  // A schedule that runs a function is also a kind of work, and has one pause. See actions/pauses.ts.
  const pauseOfSchedule = sql`
    select c.paused_by
    from ${store.table('work_schedule')} as c
    where scopes.kind = 'schedule'
      and c.name = substr(scopes.id, 6)
      and c.work_name = c.name`
  const rows = await store.read<{
    id: string
    processes: unknown
    paused_by: string | null
    kind: string | null
    limits: string | null
  }>(sql`
    select
      id,
      (${consumerProcesses}) + (${runnerProcesses}) as processes,
      coalesce(
        (select owner from ${lease} where scope = ${PAUSED} and name = id),
        (${pauseOfSchedule})
      ) as paused_by,
      kind, limits
    from (
      select distinct scope as id, cast(null as text) as kind, cast(null as text) as limits
      from ${lease}
      where ${consumerIdSql.isScope(sql`scope`)}
        and owner <> ${REMOVED}
      union
      select 'work/' || name, kind, limits
      from ${store.table('work_runner')}
      where owner = ''
    ) as scopes
    order by id
    limit ${SHOWN_MAX}`)
  const known = await readConsumerNames(store)
  const onBroker = (await readBrokerConsumers(store)).map(consumerScope)
  return rows.map(({ id, processes, paused_by, kind, limits }) => {
    const { group = null, topic = null } = parseConsumerScope(id) ?? {}
    const names = known.filter((row) => row.topic === topic && row.group === group).map((row) => row.name)
    return {
      id,
      type: topic === null ? typeOf(kind) : 'consumer',
      name: names.at(-1) ?? group ?? id.slice('work/'.length),
      formerNames: names.slice(0, -1),
      group,
      topic,
      usesBroker: onBroker.includes(id),
      processes: Number(processes),
      pausedBy: paused_by,
      limits: JSON.parse(limits ?? '{}'),
    }
  })
}

export async function readPausedScopes({ store }: BoundedReader): Promise<string[]> {
  const rows = await store.read<{ name: string }>(
    sql`select name from ${store.table('lease')} where scope = ${PAUSED}`,
  )
  return rows.map(({ name }) => name)
}
