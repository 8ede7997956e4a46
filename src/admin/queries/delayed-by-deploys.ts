/** Finds work items and schedules that a deploy keeps waiting. None of them has failed. */

import { plural } from '../../core/text/plural.ts'
import { printAge } from '../../core/text/print-age.ts'
import { readDrainedScopes } from '../../primitives/lease/drained.ts'
import { sql } from '../../store/sql/sql.ts'
import { inIndex } from '../../work/rows/conditions.ts'
import { scopeOf } from '../../work/rows/rows.ts'
import { isInFlight } from '../../work/rows/states.ts'
import type { Warning } from '../model.ts'
import { type BoundedReader, COUNT_MAX } from '../paging/reader.ts'
import { readWatchedSchedules, type WatchedSchedule } from './schedules.ts'
import { describeWaits, NOT_DETERMINISTIC, waitsOf } from './work-summaries.ts'
import { readTypes } from './work-types.ts'

type Delay = Warning & { readonly oldestAgeMs?: number }

/** A tick may be this late in normal operation. */
const OVERDUE_MS = 2_000

export async function findDelayedByDeploys(reader: BoundedReader): Promise<Delay[]> {
  const drained = await readDrainedScopes(reader.store)
  return [
    ...(await findMismatched(reader)),
    ...(await findInterrupted(reader)),
    ...(await readWatchedSchedules(reader))
      .filter(({ lagMs }) => lagMs > OVERDUE_MS)
      .map((schedule) => describeOverdue(schedule, drained)),
  ]
}

async function findMismatched(reader: BoundedReader): Promise<Delay[]> {
  const { store, nowMs } = reader
  const rows = await store.read<Record<'name' | 'waits' | 'n' | 'since_ms', string>>(sql`
    select name, min(waits) as waits, count(*) as n, min(mismatched_at_ms) as since_ms
    from (
      select name, waits, mismatched_at_ms
      from ${store.table('work')}
      where ${inIndex('mismatched')}
        and waits_for = 'code'
      limit ${COUNT_MAX}
    ) as s
    group by name
    order by name`)
  const typeOf = await readTypes(
    reader,
    rows.map(({ name }) => name),
  )
  return rows.map(({ name, waits, n, since_ms }) => ({
    kind: 'mismatch',
    level: 'warning',
    subject: `${typeOf(name)} "${name}"`,
    found:
      `${plural(Number(n), typeOf(name) === 'saga' ? 'saga' : 'job')} of "${name}" ` +
      `${Number(n) === 1 ? 'waits' : 'wait'} for ${describeWaits(waits)}`,
    advice: `finish the deploy or roll it back, and the work resumes automatically${
      waitsOf(waits)[0]?.isInputRefused
        ? '; or retry the work, which runs it with its stored input'
        : `; if nothing was deployed, ${NOT_DETERMINISTIC}, and docs/failures/troubleshooting.md explains how to finish such a saga`
    }`,
    oldestAgeMs: Math.max(0, nowMs - Number(since_ms)),
  }))
}

async function findInterrupted(reader: BoundedReader): Promise<Delay[]> {
  const { store } = reader
  const rows = await store.read<Record<'name' | 'id' | 'times', string> & { step: string | null }>(sql`
    select name, step, min(id) as id, max(interruptions) as times
    from (
      select id, name, interrupted_step as step, interruptions
      from ${store.table('work')}
      where ${inIndex('interrupted')}
      limit ${COUNT_MAX}
    ) as s
    group by name, step
    order by times desc, name
    limit 10`)
  const typeOf = await readTypes(
    reader,
    rows.map(({ name }) => name),
  )
  return rows.map(({ name, step, id, times }) => {
    const call = step === null ? 'a call' : `step "${step}"`
    const subject = `${typeOf(name) === 'saga' ? `${call} of saga` : `the ${typeOf(name)}`} "${name}"`
    return {
      kind: 'interrupted',
      level: 'warning',
      subject,
      found: `stopping workers have interrupted ${subject} up to ${times} times in a row, for example in "${id}"`,
      advice: 'raise drainTimeoutMs, or divide the work into shorter steps',
    }
  })
}

function describeOverdue(
  { name, kind, isDeclared, lagMs, isPaused, last }: WatchedSchedule,
  drained: readonly string[],
): Delay {
  const isOpen = last !== null && isInFlight(last.state)
  const awaitsDrain =
    !isOpen && !isPaused && drained.includes(isDeclared ? `schedule/${name}` : scopeOf(kind))
  const idle = awaitsDrain ? 'wait for the next drain' : 'start a worker that includes it'
  const unpaused = isOpen
    ? `it is waiting for its run "${last.workId}" to finish`
    : `${idle}, or run "holdfast schedules retire"`
  return {
    kind: 'schedule',
    level: awaitsDrain ? 'note' : 'warning',
    subject: `schedule "${name}"`,
    found: `the schedule "${name}" is overdue by ${printAge(lagMs)}`,
    advice: isPaused ? 'it is paused; see "holdfast workers resume"' : unpaused,
    oldestAgeMs: lagMs,
  }
}
