/**
 * Runs random programs of signals, timers, branches and native promises. Each program runs in four copies,
 * whose workers are up at different times. All copies must return what the times of the events imply.
 * `HOLDFAST_SAGA_PROGRAMS` sets the number of programs, and `HOLDFAST_TEST_SEED` the first seed.
 */
import { expect, it } from 'vitest'
import { SEED } from '#support/random/cases'
import { storeKinds } from '#support/stores'
import { advance } from '../../src/api/entries/testing.ts'
import { seededRandom } from '../../src/api/testing/index.ts'
import type { SagaContext } from '../../src/index.ts'
import { freshShop } from '../api/messages/shop.ts'

const PROGRAMS = Number(process.env.HOLDFAST_SAGA_PROGRAMS ?? 25)
const HOURS = 12
const HOUR_MS = 3_600_000

/**
 * A program as a tree. Each of its events happens at a different hour. A leaf waits for the events at its
 * `hours` one after another. The first is a timer or a signal, depending on `kind`.
 */
type Tree =
  | { readonly kind: 'timer' | 'signal'; readonly hours: readonly number[] }
  | { readonly kind: 'race' | 'all' | 'native race' | 'native all'; readonly parts: readonly Tree[] }

function makeTree(seed: number): Tree {
  const random = seededRandom(seed)
  const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)] as T
  const free = Array.from({ length: HOURS }, (_, i) => i + 1)
  const take = (): number => free.splice(Math.floor(random() * free.length), 1)[0] as number
  const make = (leaves: number): Tree => {
    if (leaves === 1)
      return { kind: pick(['timer', 'signal']), hours: random() < 0.5 ? [take()] : [take(), take()] }
    const left = 1 + Math.floor(random() * (leaves - 1))
    return {
      kind: pick(['race', 'all', 'native race', 'native all']),
      parts: [make(left), make(leaves - left)],
    }
  }
  return make(2 + Math.floor(random() * (HOURS / 2 - 1)))
}

function expected(tree: Tree): { readonly hour: number; readonly value: unknown } {
  if ('hours' in tree) return { hour: Math.max(...tree.hours), value: tree.hours[0] }
  const ends = tree.parts.map(expected)
  if (tree.kind.endsWith('race')) return ends.reduce((a, b) => (a.hour < b.hour ? a : b))
  return { hour: Math.max(...ends.map(({ hour }) => hour)), value: ends.map(({ value }) => value) }
}

function signalsOf(tree: Tree): readonly number[] {
  return 'hours' in tree ? tree.hours.slice(tree.kind === 'timer' ? 1 : 0) : tree.parts.flatMap(signalsOf)
}

async function run(s: SagaContext, tree: Tree): Promise<unknown> {
  if ('hours' in tree) {
    for (const [i, hour] of tree.hours.entries())
      await (tree.kind === 'timer' && i === 0 ? s.sleep(`${hour}`, hour * HOUR_MS) : s.receive(`${hour}`))
    return tree.hours[0]
  }
  if (tree.kind === 'native race') return Promise.race(tree.parts.map((part) => run(s, part)))
  if (tree.kind === 'native all') return Promise.all(tree.parts.map((part) => run(s, part)))
  const branches = Object.fromEntries(tree.parts.map((part, i) => [i, (b: SagaContext) => run(b, part)]))
  return tree.kind === 'race' ? s.race('race', branches) : Object.values(await s.all('all', branches))
}

it.each(storeKinds)(
  `${PROGRAMS} random sagas from seed ${SEED} return the same results regardless of when their worker is down, on %s`,
  { timeout: 240_000 + PROGRAMS * 500 },
  async (kind) => {
    const { hf } = await freshShop(kind)
    const random = seededRandom(SEED)
    const seeds = Array.from({ length: PROGRAMS }, (_, i) => SEED + i)
    const copies = [
      { name: 'always up', upShare: 1 },
      { name: 'sometimes up', upShare: 0.3 },
      { name: 'down', upShare: 0 },
      { name: 'always replayed', upShare: 0.2 },
    ].map(({ name, upShare }) => {
      const saga = hf.saga(name, async (s, seed: number) => {
        const value = await run(s, makeTree(seed))
        await s.receive('end') // the next run replays the whole program
        return value
      })
      const worker = hf.worker([saga], { alwaysReplay: name === 'always replayed' })
      return { saga, upShare, drain: () => worker.drain({ timeoutMs: 600_000 }) }
    })
    const forEach = (
      act: (tx: never, copy: (typeof copies)[number]['saga'], seed: number) => Promise<unknown>,
    ) =>
      hf.transaction(
        async (tx) => {
          for (const { saga } of copies) for (const seed of seeds) await act(tx as never, saga, seed)
        },
        { timeoutMs: 600_000 },
      )
    await forEach((tx, saga, seed) => saga.start(tx, seed, { id: `${saga.name} ${seed}` }))
    for (const { drain } of copies) await drain()
    for (let hour = 1; hour <= HOURS; hour++) {
      await advance(hf.worker([]), HOUR_MS)
      await forEach(
        async (tx, saga, seed) =>
          signalsOf(makeTree(seed)).includes(hour) &&
          saga.get(`${saga.name} ${seed}`).signal(tx, `${hour}`, 1),
      )
      for (const { drain, upShare } of copies) if (hour === HOURS || random() < upShare) await drain()
    }
    await forEach((tx, saga, seed) => saga.get(`${saga.name} ${seed}`).signal(tx, 'end', 1))
    for (const { saga, drain } of copies) {
      await drain()
      for (const seed of seeds) {
        const handle = saga.get(`${saga.name} ${seed}`)
        expect(await handle.state(), handle.id).toBe('completed')
        expect(await handle.result(), handle.id).toEqual(expected(makeTree(seed)).value)
      }
    }
  },
)
