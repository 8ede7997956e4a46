import { isNoteworthy, type Lag, USUAL_LAG_MS } from '../../../admin/model/lag.ts'
import type { BlockingSession, Overview, Warning } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { ActionButton } from '../actions/actions.tsx'
import { type Figures, isLagUnknown, statsOf } from '../figures.ts'
import { amount, capitalized, formatCounted } from '../format.ts'
import { Heading, Panel, type Tone } from '../parts/basics.tsx'
import { Loaded } from '../parts/states.tsx'
import { Table } from '../parts/table.tsx'
import { href } from '../route.ts'
import { type Read, useRead } from '../use-read.ts'
import { FailureGroups } from './failures.tsx'
import { HistoryPanel } from './history.tsx'
import { hrefOfKind, KindsPanel } from './kinds.tsx'
import { LockSummary } from './locks.tsx'
import { MessageTable } from './outbox.tsx'

const TILES: readonly {
  figure: keyof Figures
  title: string
  meaning: string
  /** Only the lag has no fixed link. */
  link?: string
  tone: Tone
  maxUsual?: number
}[] = [
  {
    figure: 'lagMs',
    title: 'Lag',
    meaning: 'Longest that ready work has waited',
    tone: 'warn',
    maxUsual: USUAL_LAG_MS,
  },
  {
    figure: 'deadLetters',
    title: 'Dead letters',
    meaning: 'Messages that failed permanently',
    link: href('dead-letters'),
    tone: 'bad',
  },
  {
    figure: 'work',
    title: 'Needs repair',
    meaning: 'Stuck or failed work, except refusals',
    link: href('work', { needsRepair: 'true' }),
    tone: 'bad',
  },
  {
    figure: 'retrying',
    title: 'Retrying',
    meaning: 'Work whose last attempt failed',
    link: href('work', { waitsFor: 'retry' }),
    tone: 'warn',
  },
  {
    figure: 'inDoubt',
    title: 'In doubt',
    meaning: 'Unfinished two-phase transactions',
    link: href('two-phase'),
    tone: 'warn',
  },
  {
    figure: 'conflicts',
    title: 'Conflicts',
    meaning: 'Between replicas, in the last 24 hours',
    link: href('replicas'),
    tone: 'plain',
  },
]

export function OverviewScreen({ read }: { read: Read<Overview> }) {
  return (
    <>
      <Heading title="Overview">
        Pending work in this store, and why it is waiting.
        {read.value?.usesMessages && ' To follow one order, search for its id.'}
      </Heading>
      <Loaded read={read}>
        {(overview) => (
          <>
            <Tiles overview={overview} />
            {overview.blockers.map((session) => (
              <Blocker key={session.id} session={session} />
            ))}
            {overview.paused.map(({ id, type, name, pausedBy }) => (
              <div key={id} class="notice warn">
                <p>
                  The {type} “{name}” was paused by {pausedBy}.
                </p>
                <ActionButton action="workers.resume" filter={{ ids: [id] }} />
              </div>
            ))}
            {overview.pausedSchedules.map(({ name, pausedBy }) => (
              <div key={name} class="notice warn">
                <p>
                  The schedule “{name}” was paused by {pausedBy}.
                </p>
                <ActionButton action="schedules.resume" filter={{ name }} />
              </div>
            ))}
            {overview.warnings.map((warning) => (
              <Notice key={warning.kind + warning.subject} warning={warning} />
            ))}
            <KindsPanel lags={overview.lags} />
            {overview.failures && (
              <Panel
                title="Failures"
                hint={`Failed or stuck work${overview.usesMessages ? ' and dead letters' : ''}, by cause`}
              >
                <FailureGroups {...overview.failures} />
              </Panel>
            )}
            <Lags lags={overview.lags.filter(isNoteworthy)} />
            {Boolean(overview.parked?.length) && <FailingMessages state="parked" />}
            {overview.outboxes?.some(({ failing }) => failing > 0) && <FailingMessages state="blocked" />}
            <HistoryPanel />
            {overview.usesLocks && overview.locks && (
              <Panel title="Longest-held locks">
                {overview.locksNote && <p class="notice plain">{overview.locksNote}</p>}
                <LockSummary locks={overview.locks} />
              </Panel>
            )}
          </>
        )}
      </Loaded>
    </>
  )
}

function Lags({ lags }: { lags: readonly Lag[] }) {
  if (lags.length === 0) return null
  return (
    <Panel title="Not making progress" hint="Work that is ready, but still waiting or repeatedly failing">
      <Table
        rows={lags}
        idOf={({ subject, messages, workId }) => `${subject} ${messages} ${workId}`}
        hrefOf={hrefOfLag}
        empty="No lag"
        columns={[
          { title: 'Work', kind: 'id', cell: ({ subject }) => subject },
          { title: 'Cause', kind: 'text', cell: ({ why }) => why },
          { title: 'Lag', kind: 'number', cell: ({ lagMs }) => printAge(lagMs) },
        ]}
      />
    </Panel>
  )
}

function hrefOfLag({ kind, name, topic, messages, workId }: Lag): string {
  if (workId !== null) return href('work', { id: workId })
  if (messages !== null) return href('outbox', { state: messages })
  if (kind === 'work' || kind === 'consumer') return hrefOfKind({ name, topic })
  return href({ 'two-phase': 'two-phase', schedule: 'schedules', outbox: 'outbox', topic: 'outbox' }[kind])
}

/** Shows the first message of each key that a consumer or the broker keeps rejecting. */
function FailingMessages({ state }: { state: 'parked' | 'blocked' }) {
  const failing = useRead('messages', { filter: { state } }).value?.items.filter(
    ({ reason }) => reason !== null,
  )
  if (!failing?.length) return null
  return (
    <Panel
      title="Messages that block their key"
      tools={<a href={href('outbox', { state })}>All {state} messages</a>}
    >
      <MessageTable messages={failing.slice(0, 5)} />
    </Panel>
  )
}

function Blocker({ session }: { session: BlockingSession }) {
  const { id, application, user, state, transactionAgeMs, statement, waiters } = session
  const facts = [
    user && `user ${user}`,
    state,
    transactionAgeMs !== null && `open for ${printAge(transactionAgeMs)}`,
  ]
  return (
    <div class="notice bad">
      <p>
        <b>
          Session {id} of {application} holds a lock that blocks {formatCounted(waiters, 'other session')}.
        </b>
        <small>
          {capitalized(facts.filter(Boolean).join(', '))}.{' '}
          {statement && (
            <>
              Last statement: <code>{statement}</code>
            </>
          )}
        </small>
      </p>
      {id === '0' ? (
        <a href={href('two-phase')}>Open Two-phase</a>
      ) : (
        <ActionButton action="sessions.end" filter={{ ids: [id] }}>
          End the session
        </ActionButton>
      )}
    </div>
  )
}

function Tiles({ overview }: { overview: Overview }) {
  const figures = statsOf(overview)
  const lagLink = overview.lags[0]
    ? hrefOfLag(overview.lags[0])
    : href(overview.usesMessages ? 'outbox' : 'work')
  // The overview covers only this database. `twoPhase` also finds undecided transactions in other databases.
  const twoPhase = useRead('twoPhase').value
  const inDoubt = twoPhase
    ? {
        value: Math.max(twoPhase.transactions.length, figures.inDoubt?.value ?? 0),
        isCapped: twoPhase.unreachable.length > 0,
      }
    : figures.inDoubt
  const isUnused: Partial<Record<keyof Figures, boolean>> = {
    inDoubt: !overview.usesTwoPhase && !inDoubt?.value,
    deadLetters: !overview.usesMessages,
    conflicts: !overview.usesReplicas,
  }
  return (
    <div class="tiles">
      {TILES.filter(({ figure }) => !isUnused[figure]).map(
        ({ figure, title, meaning, link, tone, maxUsual = 0 }) => {
          const isUnknown = figure === 'lagMs' && isLagUnknown(overview)
          const count = isUnknown ? null : { ...figures, inDoubt }[figure]
          const whyMissing = isUnknown
            ? 'None here; the broker is not measured'
            : 'Not available in this store'
          const text = count && (figure === 'lagMs' ? printAge(count.value) : amount(count))
          return (
            <a
              key={figure}
              href={link ?? lagLink}
              class={`tile ${count && count.value > maxUsual ? tone : 'plain'}`}
            >
              <h2>{title}</h2>
              <b>{text ?? '–'}</b>
              <p>{count ? meaning : whyMissing}</p>
            </a>
          )
        },
      )}
    </div>
  )
}

function Notice({ warning: { level, found, advice } }: { warning: Warning }) {
  return (
    <div class={`notice ${level === 'warning' ? 'warn' : 'plain'}`}>
      <p>
        {capitalized(found)}.<small>{capitalized(advice)}.</small>
      </p>
    </div>
  )
}
