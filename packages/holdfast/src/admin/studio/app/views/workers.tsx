import { ActionButton } from '../actions/actions.tsx'
import { duration } from '../format.ts'
import { Badge, Heading, Panel, Time } from '../parts/basics.tsx'
import { Loaded } from '../parts/states.tsx'
import { Table } from '../parts/table.tsx'
import { href } from '../route.ts'
import { useRead } from '../use-read.ts'

const OVERDUE_MS = 60_000

export function WorkersScreen() {
  const [workers, schedules] = [useRead('workers'), useRead('schedules')]
  return (
    <>
      <Heading title="Workers and schedules">
        What the processes of this store run. A pause applies to all of them.
      </Heading>
      <Panel title="Consumers, sagas and jobs">
        <Loaded read={workers}>
          {(rows) => (
            <Table
              rows={rows}
              idOf={({ id }) => id}
              empty="No worker has run yet"
              columns={[
                {
                  title: 'Name',
                  kind: 'id',
                  cell: ({ name, formerNames }) =>
                    formerNames.length === 0 ? name : `${name} (was ${formerNames.join(', ')})`,
                },
                {
                  title: 'Kind',
                  kind: 'text',
                  cell: ({ topic }) => (topic === null ? 'saga or job' : `consumer of ${topic}`),
                },
                {
                  title: 'State',
                  cell: ({ pausedBy, processes }) =>
                    pausedBy === null ? (
                      <Badge tone={processes > 0 ? 'good' : 'plain'}>
                        {processes > 0 ? 'Running' : 'Not running'}
                      </Badge>
                    ) : (
                      <Badge tone="warn">Paused by {pausedBy}</Badge>
                    ),
                },
                { title: 'Processes', kind: 'number', cell: ({ processes }) => processes },
                {
                  title: 'Action',
                  kind: 'action',
                  cell: ({ id, name, formerNames: [former], topic, processes, pausedBy }) => (
                    <>
                      {topic !== null && processes === 0 && (
                        <ActionButton action="consumers.remove" filter={{ name, topic }} />
                      )}{' '}
                      {topic !== null && former !== undefined && (
                        <ActionButton action="consumers.release" filter={{ name: former, topic }}>
                          Release “{former}”
                        </ActionButton>
                      )}{' '}
                      {topic !== null && <ActionButton action="consumers.rename" filter={{ name, topic }} />}{' '}
                      <ActionButton
                        action={pausedBy === null ? 'workers.pause' : 'workers.resume'}
                        filter={{ ids: [id] }}
                      />
                    </>
                  ),
                },
              ]}
            />
          )}
        </Loaded>
      </Panel>
      <Panel title="Schedules">
        <Loaded read={schedules}>
          {(rows) => (
            <Table
              rows={rows}
              idOf={({ name }) => name}
              empty="No schedules"
              columns={[
                { title: 'Name', kind: 'id', cell: ({ name }) => name },
                { title: 'When', kind: 'text', cell: ({ cron, timezone }) => `${cron} (${timezone})` },
                {
                  title: 'Last run',
                  cell: ({ last }) =>
                    last ? (
                      <a href={href('sagas', { id: last.sagaId })}>
                        <Time atMs={last.atMs} />, {last.state}
                      </a>
                    ) : (
                      '–'
                    ),
                },
                {
                  title: 'Next run',
                  kind: 'number',
                  cell: ({ nextAtMs, lagMs }) =>
                    nextAtMs !== null &&
                    (lagMs > OVERDUE_MS ? (
                      <Badge tone="warn">Overdue by {duration(lagMs)}</Badge>
                    ) : (
                      <Time atMs={nextAtMs} />
                    )),
                },
                {
                  title: 'Action',
                  kind: 'action',
                  cell: ({ name }) => (
                    <>
                      <ActionButton action="schedules.retire" filter={{ name }} />{' '}
                      <ActionButton action="schedules.run" filter={{ name }} />
                    </>
                  ),
                },
              ]}
            />
          )}
        </Loaded>
      </Panel>
    </>
  )
}
