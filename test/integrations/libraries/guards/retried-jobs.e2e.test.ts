/**
 * Correct jobs whose retries make calls with the same inputs as earlier attempts, with every library. As they were written
 * for release 0.1.0, they become stuck before their first effect. After a deploy that changes one line, they are right.
 */
import type { AnyHoldfast, JobContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { setups } from '../setups.ts'
import { useWatchedPlace, type WatchedPlace } from './watched-place.ts'

/** Makes a call with `hf` or a `tx`. `name` identifies it among the calls of its job. */
type Line = <T>(
  name: string,
  call: (tx: Foreign | AnyHoldfast, options: { id?: string }) => Promise<T>,
) => Promise<unknown>

const LINES = {
  'as written': (hf) => (_name, call) => call(hf, {}),
  'once for this work':
    (_hf, { transaction }) =>
    (name, call) =>
      transaction(name, async (tx) => void (await call(tx, {}))),
  'once for an id':
    (hf, { id }) =>
    (name, call) =>
      call(hf, { id: `${id} ${name}` }),
  'in every attempt': (hf) => (_name, call) => hf.transaction((tx) => call(tx, {})),
} satisfies Record<string, (hf: WatchedPlace['hf'], context: JobContext<Foreign>) => Line>

function openWorld({ hf, mark, marks }: WatchedPlace) {
  const record = async (tx: Foreign, what: string) => void (await mark(tx, what))
  const topic = hf.topic('changes', { events: { changed: z.string() }, key: () => 'all' })
  const credit = hf.job('credit', (what: string, { transaction }) =>
    transaction('add', (tx) => record(tx, what)),
  )
  let exports = 0
  const flakyExport = hf.job('export', () => {
    if (++exports === 1) throw Object.assign(new Error('the password has expired'), { final: true })
  })
  const collector = hf.saga('collector', async (s) => {
    for (const _ of [1, 2, 3, 4]) await s.receive('item')
    await s.transaction('close', (tx) => record(tx, 'signals: all four'))
  })
  const events: string[] = []
  const consumer = topic.consumer('log', { changed: (_tx, what) => void events.push(what) })
  const done = new Map<string, number>()
  return {
    topic,
    credit,
    flakyExport,
    collector,
    others: [credit, flakyExport, collector, consumer],
    effects: async (program: string) =>
      [...events, ...(await marks())]
        .filter((one) => one.startsWith(program))
        .map((one) => one.slice(program.length + 2)),
    /** Goes on with the items that earlier attempts have not finished, and fails after two in the first. */
    async resume({ id, attempt }: JobContext<Foreign>, each: (item: string) => Promise<unknown>) {
      for (let item = done.get(id) ?? 0; item < 4; done.set(id, ++item)) {
        if (item === 2 && attempt === 1) throw new Error('503')
        await each(`item ${item}`)
      }
    },
  }
}

interface Program {
  readonly repair: keyof typeof LINES
  readonly effects: readonly string[]
  run(world: ReturnType<typeof openWorld>, line: Line, context: JobContext<Foreign>): Promise<unknown>
}

const four = (what: string) => [what, what, what, what]

const PROGRAMS: Record<string, Program> = {
  points: {
    repair: 'once for an id',
    effects: four('10'),
    run: ({ resume, topic }, line, job) =>
      resume(job, (item) => line(item, (tx, id) => topic.publish(tx, 'changed', 'points: 10', id))),
  },
  credits: {
    repair: 'once for this work',
    effects: four('10'),
    run: ({ resume, credit }, line, job) =>
      resume(job, (item) => line(item, (tx) => credit.start(tx, 'credits: 10'))),
  },
  awaited: {
    repair: 'once for an id',
    effects: four('10'),
    run: ({ resume, credit }, line, job) =>
      resume(job, (item) => line(item, (_, id) => credit.run('awaited: 10', id))),
  },
  signals: {
    repair: 'once for an id',
    effects: ['all four'],
    run: ({ resume, collector }, line, job) =>
      resume(job, (item) => line(item, (tx, id) => collector.get('collector').signal(tx, 'item', 1, id))),
  },
  seat: {
    repair: 'in every attempt',
    effects: ['reserved', 'released', 'reserved'],
    async run({ topic }, line, { attempt }) {
      await line('reserve', (tx) => topic.publish(tx, 'changed', 'seat: reserved'))
      if (attempt > 1) return
      await line('release', (tx) => topic.publish(tx, 'changed', 'seat: released'))
      throw new Error('503')
    },
  },
  status: {
    repair: 'in every attempt',
    effects: ['open', 'closed', 'open'],
    async run({ topic }, line, { attempt }) {
      await line('status', (tx) =>
        topic.publish(tx, 'changed', `status: ${attempt === 2 ? 'closed' : 'open'}`),
      )
      if (attempt < 3) throw new Error('503')
    },
  },
  banner: {
    repair: 'in every attempt',
    effects: ['on', 'off', 'on', 'off'],
    async run({ topic }, line, { attempt }) {
      try {
        await line('on', (tx) => topic.publish(tx, 'changed', 'banner: on'))
        if (attempt === 1) throw new Error('503')
      } finally {
        await line('off', (tx) => topic.publish(tx, 'changed', 'banner: off'))
      }
    },
  },
  recount: {
    repair: 'in every attempt',
    effects: four('page'),
    run: ({ resume, credit }, line, job) =>
      resume(job, (page) => line(page, (tx) => credit.start(tx, 'recount: page'))),
  },
  twice: {
    repair: 'once for an id',
    effects: ['ring', 'ring'],
    async run({ topic }, line, { attempt }) {
      for (const name of ['first', 'second'])
        await line(name, (tx, id) => topic.publish(tx, 'changed', 'twice: ring', id))
      if (attempt === 1) throw new Error('503')
    },
  },
  reminder: {
    repair: 'in every attempt',
    effects: ['due'],
    async run({ topic }, line, { attempt }) {
      const delayMs = attempt === 1 ? 3_600_000 : 0
      const { id }: Foreign = await line('set', (tx) =>
        topic.publish(tx, 'changed', 'reminder: due', { delayMs }),
      )
      if (attempt > 1) return
      await line('withdraw', (tx) => topic.cancel(tx, id))
      throw new Error('503')
    },
  },
  mail: {
    repair: 'once for this work',
    effects: ['sent'],
    async run({ credit }, line, { attempt }) {
      await line('mail', (tx) => credit.startMany(tx, [{ input: 'mail: sent' }])).catch(() => {})
      if (attempt < 3) throw new Error('503')
    },
  },
  report: {
    repair: 'in every attempt',
    effects: [],
    async run({ flakyExport }, line) {
      const handle: Foreign = await line('export', (tx) => flakyExport.start(tx, undefined))
      await handle.result().catch(() => Promise.reject(new Error('not yet')))
    },
  },
}

describe.each(setups)('$version $name on $driver', (setup) => {
  const on = useWatchedPlace(setup)

  it('stops each job before its first effect, and finishes it after its repair', async () => {
    const { hf } = on
    const world = openWorld(on)
    const failures: string[] = []
    const define = (isRepaired: boolean) =>
      Object.entries(PROGRAMS).map(([name, { run, repair }]) =>
        hf.job(name, (_, job) => run(world, LINES[isRepaired ? repair : 'as written'](hf, job), job), {
          retry: { maxAttempts: 3, initialDelayMs: 1, maxDelayMs: 1 },
          onFailure: () => void failures.push(name),
        }),
      )
    await world.collector.start(hf, undefined, { id: 'collector' })
    const handles = await Promise.all(define(false).map((job) => job.start(hf, undefined, { id: job.name })))
    const outcomes = async () =>
      Object.fromEntries(
        await Promise.all(
          handles.map(async ({ id, state }) => [id, [await state(), await world.effects(id)]]),
        ),
      )
    const expected = (of: (program: Program) => unknown) =>
      Object.fromEntries(Object.entries(PROGRAMS).map(([name, program]) => [name, of(program)]))

    await hf.worker([...define(false), ...world.others]).drain()
    expect(await outcomes()).toEqual(expected(() => ['stuck', []]))

    await createAdmin(hf).run(
      { action: 'work.retry', filter: { ids: Object.keys(PROGRAMS) } },
      { actor: 'ada' },
    )
    await hf.worker([...define(true), ...world.others]).drain()
    expect(await outcomes()).toEqual(expected(({ effects }) => ['completed', effects]))
    expect(failures).toEqual([])
  })
})
