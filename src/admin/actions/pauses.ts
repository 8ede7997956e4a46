/**
 * The actions that pause and resume consumers, kinds of work and schedules.
 *
 * A schedule that runs a function is also a kind of work, so both actions can pause it. `schedules.pause` marks
 * its row, and `workers.pause` takes the kind's lease, which also holds back the retries of an unfinished run.
 * Operators see one pause: either mark counts as that pause, and either resume removes both.
 */
import { pauseScope, resumeScope } from '../../primitives/lease/pause.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { scopeOf } from '../../work/rows/rows.ts'
import { type Context, exactReader } from '../paging/reader.ts'
import { readSchedule } from '../queries/schedules.ts'
import { readPausedScopes, readWorkers } from '../queries/workers.ts'
import type { Item, Targets } from './items.ts'
import { oneByOne } from './waits.ts'

/** Returns the targets that pause workers on behalf of `actor`, or resume them if `actor` is null. */
export function workersToPause(
  { store, read }: Context,
  { ids, name }: { readonly ids?: readonly string[]; readonly name?: string },
  actor: string | null,
): Targets {
  async function select(): Promise<Item[]> {
    const leased = (await read(readPausedScopes)) ?? []
    return ((await read(readWorkers)) ?? [])
      .filter(
        (worker) =>
          (ids?.includes(worker.id) ?? true) &&
          [worker.name, ...worker.formerNames].includes(name ?? worker.name),
      )
      .filter(({ id, pausedBy }) => (actor === null ? pausedBy !== null : !leased.includes(id)))
      .map((worker) => [worker.id, worker.type === 'schedule' ? worker.name : ''])
  }
  function change(id: string, schedule: string): Promise<boolean> {
    if (actor !== null) return pauseScope(store, id, actor)
    return schedule === '' ? resumeScope(store, id) : resumeFunction(store, schedule)
  }
  const labels = async () =>
    new Map(
      (await read(readWorkers))?.map(({ id, name, topic }) => [
        id,
        topic === null ? name : `${name} of ${topic}`,
      ]),
    )
  return { ...oneByOne(select, change), labels }
}

export function schedulesToPause({ store }: Context, name: string, actor: string): Targets {
  const table = store.table('work_schedule')
  const applies = sql`name = ${name} and paused_by is null`
  return oneByOne(
    async () =>
      (await store.read(sql`select 1 as found from ${table} where ${applies}`)).map(() => [name, '']),
    async () => (await store.execute(sql`update ${table} set paused_by = ${actor} where ${applies}`)) === 1,
  )
}

/** Leaves the job or saga that the schedule starts paused, because other work of that kind may have to wait. */
export function schedulesToResume({ store }: Context, name: string): Targets {
  return {
    ...oneByOne(
      async () => [],
      (_, runs) => (runs === 'function' ? resumeFunction(store, name) : unmark(store, name)),
    ),
    async select() {
      const { schedule, kind } = await readSchedule(await exactReader(store), name)
      const isFunction = kind?.type === 'schedule'
      const waits =
        kind?.pausedBy && !isFunction
          ? [`starts no run while the ${kind.type} "${kind.name}" is paused; see "holdfast workers resume"`]
          : []
      if (schedule?.pausedBy)
        return { items: [[name, isFunction ? 'function' : '']], note: null, warnings: waits }
      return {
        items: [],
        note: null,
        refused: waits.map((reason) => ({ id: name, outcome: 'skipped', reason })),
      }
    },
  }
}

async function resumeFunction(store: Store, name: string): Promise<boolean> {
  const wasLeased = await resumeScope(store, scopeOf(name))
  return (await unmark(store, name, name)) || wasLeased
}

/** With `kind`, spares a schedule that a deploy has changed to start another kind of work. */
async function unmark(store: Store, name: string, kind?: string): Promise<boolean> {
  const changed = await store.execute(sql`
    update ${store.table('work_schedule')}
    set paused_by = null
    where name = ${name}
      and paused_by is not null
      and ${kind === undefined ? sql`1 = 1` : sql`work_name = ${kind}`}`)
  return changed === 1
}
