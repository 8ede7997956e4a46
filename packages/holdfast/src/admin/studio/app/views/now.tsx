import type { Now, Warning } from '../../../api/model.ts'
import { type Figures, statsOf } from '../figures.ts'
import { amount, capitalized, duration } from '../format.ts'
import { Heading, Panel, type Tone } from '../parts/basics.tsx'
import { Sparkline } from '../parts/charts.tsx'
import { Loaded } from '../parts/states.tsx'
import { href } from '../route.ts'
import { type Read, useRead } from '../use-read.ts'
import { DeadLetterGroups } from './dead-letters.tsx'
import { LockSummary } from './locks.tsx'
import { SagaGroups } from './sagas.tsx'

const TILES: readonly {
  figure: keyof Figures
  title: string
  meaning: string
  link: string
  tone: Tone
  usualMax?: number
}[] = [
  {
    figure: 'lagMs',
    title: 'Lag',
    meaning: 'Age of the oldest waiting message',
    link: href('outbox'),
    tone: 'warn',
    usualMax: 30_000,
  },
  {
    figure: 'deadLetters',
    title: 'Dead letters',
    meaning: 'Messages that failed permanently',
    link: href('dead-letters'),
    tone: 'bad',
  },
  {
    figure: 'stuck',
    title: 'Stuck sagas',
    meaning: 'Cannot continue until you decide',
    link: href('sagas', { state: 'stuck' }),
    tone: 'bad',
  },
  {
    figure: 'retrying',
    title: 'Retrying sagas',
    meaning: 'Still running, but a call is failing',
    link: href('sagas', { waitsFor: 'retry' }),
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

export function Overview({ read, history }: { read: Read<Now>; history: readonly Figures[] }) {
  return (
    <>
      <Heading title="Now">
        Work that waits in this store, and why. To follow one order, search for its id.
      </Heading>
      <Loaded read={read}>
        {(now) => (
          <>
            <Tiles figures={statsOf(now)} history={history} />
            {now.warnings.map((warning) => (
              <Notice key={warning.kind + warning.subject} warning={warning} />
            ))}
            <div class="pair">
              {now.sagas && (
                <Panel title="Unfinished sagas">
                  <SagaGroups {...now.sagas} />
                </Panel>
              )}
              {now.deadLetters && (
                <Panel title="Dead letters by reason">
                  <DeadLetterGroups {...now.deadLetters} />
                </Panel>
              )}
            </div>
            {now.locks && (
              <Panel title="Longest-held locks">
                {now.locksNote && <p class="notice plain">{now.locksNote}</p>}
                <LockSummary locks={now.locks} />
              </Panel>
            )}
          </>
        )}
      </Loaded>
    </>
  )
}

function Tiles({ figures, history }: { figures: Figures; history: readonly Figures[] }) {
  // The overview covers only this database. `twoPhase` also finds undecided transactions in other databases.
  const twoPhase = useRead('twoPhase').value
  const inDoubt = twoPhase
    ? {
        value: Math.max(twoPhase.transactions.length, figures.inDoubt?.value ?? 0),
        isCapped: twoPhase.unreachable.length > 0,
      }
    : figures.inDoubt
  return (
    <div class="tiles">
      {TILES.map(({ figure, title, meaning, link, tone, usualMax = 0 }) => {
        const count = { ...figures, inDoubt }[figure]
        const text = count && (figure === 'lagMs' ? duration(count.value) : amount(count))
        return (
          <a key={figure} href={link} class={`tile ${count && count.value > usualMax ? tone : 'plain'}`}>
            <h2>{title}</h2>
            <b>{text ?? '–'}</b>
            <Sparkline values={history.flatMap((sample) => sample[figure]?.value ?? [])} />
            <p>{count ? meaning : 'Not available in this store'}</p>
          </a>
        )
      })}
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
