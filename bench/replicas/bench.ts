import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Bench } from '../lib/bench.ts'
import { atMost, median, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import type { Command, Usage } from './member.ts'

const PEERS = ['PouchDB', 'PouchDB, batches of 2,000']
/** A short exchange varies by a factor of two, so each round reports the median of so many. */
const EXCHANGES = 9

/**
 * Pulls 100,000 records over HTTP, then 100 changes, then nothing. Holdfast stores them in SQLite, and PouchDB in
 * LevelDB. Bytes include the headers of both directions, and processor time includes both members. Memory is the
 * peak of the pulling process so far.
 */
export const bench: Bench = {
  withoutServer: true,
  async run({ rounds, scale, only, progress }) {
    const records = Math.max(1, Math.round(100 * scale)) * 1_000
    const samples: Sample[] = []
    for (let round = 1; round <= rounds; round++) {
      for (const system of ['Holdfast', ...PEERS]) {
        progress(`round ${round}: ${system}`)
        const folder = await mkdtemp(join(tmpdir(), 'holdfast-bench-'))
        const measured = await measure(system, folder, records).finally(() => rm(folder, { recursive: true }))
        samples.push(...measured.filter(({ metric }) => metric.includes(only ?? '')))
      }
    }
    const metrics = [...new Set(samples.map(({ metric }) => metric))]
    return {
      bench: 'replicas',
      rows: metrics.flatMap((metric) => toRows(samples.filter((sample) => sample.metric === metric))),
      targets: metrics.map((metric) =>
        atMost(
          `${metric}, to the best PouchDB`,
          pairedRatio(samples, metric, 'Holdfast', PEERS, 'lowest'),
          /^(idle|100 changes): time/.test(metric) ? 1.5 : 1,
        ),
      ),
    }
  },
}

async function measure(system: string, folder: string, records: number): Promise<Sample[]> {
  await using source = await startMember(system, 'source', folder)
  await using target = await startMember(system, 'target', folder)

  async function pull(phase: string): Promise<Sample[]> {
    const [sourceBefore, targetBefore] = [
      await source.ask({ run: 'usage' }),
      await target.ask({ run: 'usage' }),
    ]
    const startedAt = performance.now()
    const pulled = await target.ask({ run: 'pull', url: source.url })
    const ms = performance.now() - startedAt
    const served = await source.ask({ run: 'usage' })
    const sample = (name: string, unit: string, value: number) => ({
      system,
      metric: `${phase}: ${name}`,
      unit,
      value,
    })
    return [
      sample('requests', '', served.requests - sourceBefore.requests),
      sample('bytes', 'kB', (served.bytes - sourceBefore.bytes) / 1_000),
      sample('time', 'ms', ms),
      sample('processor time', 'ms', served.cpuMs - sourceBefore.cpuMs + pulled.cpuMs - targetBefore.cpuMs),
      sample('memory', 'MiB', pulled.peakMb),
    ]
  }

  for (let n = 0; n < records; n += 1_000)
    await source.ask({ run: 'write', keys: Array.from({ length: 1_000 }, (_, i) => n + i), edition: 1 })
  const samples = await pull('first sync')
  const exchanges: Sample[][] = []
  for (let n = 0; n < EXCHANGES; n++) {
    const keys = Array.from({ length: 100 }, (_, i) => (i * records) / 100 + n)
    await source.ask({ run: 'write', keys, edition: 2 })
    exchanges.push([...(await pull('100 changes')), ...(await pull('idle'))])
  }
  for (const [at, first] of (exchanges[0] as Sample[]).entries()) {
    samples.push({ ...first, value: median(exchanges.map((one) => (one[at] as Sample).value)) })
    if (first.metric.endsWith(': time')) samples.push({ ...first, metric: `${first.metric} of the first` })
  }
  const count = (edition: number) => target.ask<number>({ run: 'count', edition })
  const changed = 100 * EXCHANGES
  const lost = Math.max(0, records - changed - (await count(1))) + changed - (await count(2))
  return samples.map((sample) => ({ ...sample, lost }))
}

async function startMember(system: string, id: string, folder: string) {
  const child = fork(new URL('member.ts', import.meta.url), [system, id, folder], { cwd: folder })
  const ended = new AbortController()
  const exited = once(child, 'exit').then(() => ended.abort(new Error(`the ${id} of ${system} has exited`)))
  const reply = async () => (await once(child, 'message', { signal: ended.signal }))[0]
  return {
    url: (await reply()) as string,
    ask<Reply = Usage>(command: Command): Promise<Reply> {
      child.send(command)
      return reply()
    },
    async [Symbol.asyncDispose]() {
      child.kill('SIGKILL')
      await exited
    },
  }
}
