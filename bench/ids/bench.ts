import { createIdGenerator, feistel, memoryCounter, multiplicative, type Permutation } from 'holdfast/id'
import { nanoid } from 'nanoid'
import Sqids from 'sqids'
import { ulid } from 'ulid'
import { v7 } from 'uuid'
import type { Bench } from '../lib/bench.ts'
import { atLeast, median, type Sample, toRows } from '../lib/report.ts'

/**
 * Measures ids per second on one core. Holdfast generates 64-bit integers, whereas the other libraries
 * generate strings.
 */
export const bench: Bench = {
  withoutServer: true,
  async run({ rounds, scale, only, progress }) {
    const samples: Sample[] = []
    const count = Math.max(1000, Math.round(4_000_000 * scale))
    for (let round = 1; round <= rounds; round++) {
      for (const [system, metric, make] of IMPLEMENTATIONS) {
        if (only !== undefined && !metric.includes(only) && !system.includes(only)) continue
        await make(Math.min(count, 50_000)) // warms up the JIT compiler
        global.gc?.()
        const began = performance.now()
        const made = await make(count)
        const value = (made / (performance.now() - began)) * 1000
        samples.push({ system, metric, unit: 'ids/s', value })
        progress(`round ${round}: ${metric}: ${system}: ${(value / 1e6).toFixed(1)} million/s`)
      }
    }
    const of = (metric: string, system: string) =>
      median(samples.filter((s) => s.metric === metric && s.system === system).map((s) => s.value))
    return {
      bench: 'ids',
      rows: toRows(samples),
      targets: [
        atLeast('ids.multiplicativePerSecond', of('halves', 'multiplicative'), 20e6),
        atLeast('ids.multiplicativeDiscardedPerSecond', of('bigints, discarded', 'multiplicative'), 20e6),
        atLeast('ids.multiplicativeRetainedPerSecond', of('bigints, retained', 'multiplicative'), 8e6),
        atLeast('ids.feistelPerSecond', of('halves', 'feistel'), 5e6),
      ].filter((target) => Number.isFinite(target.value)),
    }
  },
}

type Implementation = readonly [
  system: string,
  metric: string,
  make: (count: number) => Promise<number> | number,
]

const PERMUTATIONS: Record<string, Permutation> = {
  multiplicative: multiplicative('public'),
  feistel: feistel('public'),
}
const sqids = new Sqids()

const IMPLEMENTATIONS: readonly Implementation[] = [
  ...Object.entries(PERMUTATIONS).flatMap(([name, permutation]): Implementation[] => [
    [name, 'halves', (count) => halves(permutation, count)],
    [name, 'bigints, discarded', (count) => discarded(permutation, count)],
    [name, 'bigints, retained', (count) => retained(permutation, count)],
    [name, 'one by one, tryNext or next', (count) => oneByOne(permutation, count)],
  ]),
  ...Object.entries({
    ulid: () => ulid(),
    'uuid v7': () => v7(),
    nanoid: () => nanoid(),
  }).map(([name, make]): Implementation => [name, 'text', (count) => text(make, count)]),
  ['sqids', 'text', (count) => text((n) => sqids.encode([n]), count)],
]

/** Reads the result of `fill` as 32-bit halves, as a binary protocol would. Allocates no bigints. */
async function halves(permutation: Permutation, count: number): Promise<number> {
  await using ids = generator(permutation)
  const block = new BigUint64Array(65_536)
  const words = new Uint32Array(block.buffer)
  let sum = 0
  let made = 0
  for (; made < count; made += block.length) {
    await ids.fill(block)
    for (let i = 0; i < words.length; i++) sum = (sum + (words[i] as number)) | 0
  }
  keep(sum)
  return made
}

/** Reads each id from `fill` as a bigint and discards it immediately. */
async function discarded(permutation: Permutation, count: number): Promise<number> {
  await using ids = generator(permutation)
  const block = new BigUint64Array(65_536)
  let sum = 0n
  let made = 0
  for (; made < count; made += block.length) {
    await ids.fill(block)
    for (let i = 0; i < block.length; i++) sum = BigInt.asUintN(64, sum ^ (block[i] as bigint))
  }
  keep(sum)
  return made
}

/** Reads each id from `fill` as a bigint and keeps it in an array. */
async function retained(permutation: Permutation, count: number): Promise<number> {
  await using ids = generator(permutation)
  const block = new BigUint64Array(65_536)
  const all = new Array<bigint>(Math.ceil(count / block.length) * block.length)
  let made = 0
  for (; made < count; made += block.length) {
    await ids.fill(block)
    for (let i = 0; i < block.length; i++) all[made + i] = block[i] as bigint
  }
  keep(all)
  return made
}

async function oneByOne(permutation: Permutation, count: number): Promise<number> {
  await using ids = generator(permutation)
  let sum = 0n
  for (let made = 0; made < count; made++)
    sum = BigInt.asUintN(64, sum ^ (ids.tryNext() ?? (await ids.next())))
  keep(sum)
  return count
}

/** Generates only a tenth of `count`, because text ids are slower. */
function text(make: (n: number) => string, count: number): number {
  let length = 0
  const some = Math.ceil(count / 10)
  for (let made = 0; made < some; made++) length += make(made).length
  keep(length)
  return some
}

function generator(permutation: Permutation) {
  return createIdGenerator(memoryCounter(), { instance: 1, permutation, blockSize: 65_536 })
}

let kept: unknown

/** Uses the result of a loop, so that the compiler cannot remove the loop. */
function keep(value: unknown): void {
  kept = value
  if (kept === undefined) throw new Error('the benchmark produced no result')
}
