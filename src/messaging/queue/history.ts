/** The checks behind `from: 'beginning'`, with which a new consumer asks for every event that its topic has ever had. */
import { HoldfastError } from '../../core/errors/errors.ts'
import { plural } from '../../core/text/plural.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'

interface Reader {
  readonly topic: string
  readonly group: string
}

const OR_EARLIEST = "use from: 'earliest' to begin with the events that remain"

/**
 * Throws CONFIG_INVALID if a new group would miss events. The caller must have locked the topic, so that no sweep
 * deletes any before the group has them. Erased events do not count, because nobody may read them again.
 */
export async function requireWholeHistory(tx: Transaction, reader: Reader): Promise<void> {
  const { table } = tx.store
  const [found] = await tx.query<Record<'expired' | 'broker' | 'removed_at', unknown>>(sql`
    select
      removed - coalesce(erased, 0) as expired,
      (select broker from ${table('queue_head')}) as broker,
      (
        select max(removed_at_offset)
        from ${table('consumer')} as c
        where c.topic = t.topic
          and c.group_name = ${reader.group}
      ) as removed_at
    from ${table('queue_topic')} as t
    where topic = ${reader.topic}`)
  if (found === undefined) return
  const expired = Number(found.expired)
  if (found.broker !== null) throw historyOnBroker(reader)
  if (found.removed_at !== null)
    throw refusal(
      reader,
      'a consumer with this name was removed, and would continue from there; use a new name',
    )
  if (expired > 0)
    throw refusal(
      reader,
      `${plural(expired, 'event')} ${expired === 1 ? 'has' : 'have'} expired; ${OR_EARLIEST}, ` +
        'and give the topic retentionMs: false to keep the future ones',
    )
}

export function historyOnBroker(reader: Reader): HoldfastError {
  return refusal(reader, `Holdfast cannot tell whether a broker still has all events; ${OR_EARLIEST}`)
}

function refusal({ topic, group }: Reader, problem: string): HoldfastError {
  return new HoldfastError('CONFIG_INVALID', {
    subject: `consumer "${group}" of "${topic}" with from: 'beginning'`,
    problems: [problem],
  })
}
