import type { ScheduleView } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { ActionButton } from '../actions/actions.tsx'
import { Badge, Heading, Time } from '../parts/basics.tsx'
import { PageLinks } from '../parts/pager.tsx'
import { Loaded } from '../parts/states.tsx'
import { Table } from '../parts/table.tsx'
import { href, type Params, pick } from '../route.ts'
import { useRead } from '../use-read.ts'

const OVERDUE_MS = 60_000
const PAGE_SIZE = 50

export function SchedulesScreen({ params }: { params: Params }) {
  const read = useRead('schedules', { ...pick(params, ['kind', 'after']), limit: PAGE_SIZE + 1 })
  return (
    <>
      <Heading title={params.kind ? `Schedules of ${params.kind}` : 'Schedules'}>
        Work that runs on a schedule, sorted by name.
      </Heading>
      <section class="panel">
        <Loaded read={read}>
          {(schedules) => (
            <>
              <ScheduleTable schedules={schedules.slice(0, PAGE_SIZE)} />
              {(schedules.length > PAGE_SIZE || params.after) && (
                <footer class="pager">
                  <PageLinks next={schedules.length > PAGE_SIZE ? schedules[PAGE_SIZE - 1]?.name : null} />
                </footer>
              )}
            </>
          )}
        </Loaded>
      </section>
    </>
  )
}

export function ScheduleTable({ schedules }: { schedules: readonly ScheduleView[] }) {
  return (
    <Table
      rows={schedules}
      idOf={({ name }) => name}
      hrefOf={({ kind }) => href('kind', { name: kind })}
      empty="No schedules"
      columns={[
        { title: 'Name', kind: 'id', cell: ({ name }) => name },
        { title: 'When', kind: 'text', cell: ({ cron, timezone }) => `${cron} (${timezone})` },
        {
          title: 'Last run',
          cell: ({ last }) =>
            last ? (
              <a href={href('work', { id: last.workId })}>
                <Time atMs={last.atMs} />, {last.state}
              </a>
            ) : (
              '–'
            ),
        },
        { title: 'Next run', kind: 'number', cell: nextRun },
        { title: 'Action', kind: 'action', cell: buttonsOf },
      ]}
    />
  )
}

function buttonsOf({ name, isInUse, isPaused, pausedBy }: ScheduleView) {
  return (
    <>
      {!isInUse && <ActionButton action="schedules.retire" filter={{ name }} />}{' '}
      <ActionButton action={pausedBy === null ? 'schedules.pause' : 'schedules.resume'} filter={{ name }} />{' '}
      {!isPaused && <ActionButton action="schedules.run" filter={{ name }} />}
    </>
  )
}

function nextRun({ kind, nextAtMs, lagMs, isPaused, pausedBy }: ScheduleView) {
  if (pausedBy !== null) return <Badge tone="warn">Paused</Badge>
  if (isPaused) return <Badge tone="warn">Waits while {kind} is paused</Badge>
  if (lagMs > OVERDUE_MS) return <Badge tone="warn">Overdue by {printAge(lagMs)}</Badge>
  return nextAtMs !== null && <Time atMs={nextAtMs} />
}
