import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { createLocks } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import { serveThrift } from 'holdfast/thrift'
import { barrierOf } from '../../src/api/barriers.ts'
import { internalsOf } from '../../src/api/internals.ts'
import { handler } from '../../src/integrations/thrift-server/handler.ts'
import { listenOnSocket } from '../../src/integrations/thrift-server/listener.ts'
import { resolveSettings } from '../../src/integrations/thrift-server/options.ts'
import type { StepPhase } from '../../src/participant/step.ts'
import { acquireLock, holdfastStep, releaseLock } from '../../src/primitives/thrift/idl.ts'
import { returnConnection, takeConnection } from '../../src/primitives/thrift/pool.ts'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { perSecond, sampleOneAndMany } from '../lib/clients.ts'
import { atLeast, atMost, median, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { measurePython, PYTHON_CALLS, pythonMetric } from './python.ts'

type Hf = ReturnType<typeof holdfast>

/**
 * Measures the overhead of the Thrift transport. Client and server run in this process and connect over
 * loopback. All variants use the same PostgreSQL server.
 * With HOLDFAST_BENCH_PYTHON, it also measures the CPU time of the Python package.
 */
export const bench: Bench = {
  async run(options) {
    const samples: Sample[] = []
    for (let round = 1; round <= options.rounds; round++) {
      await withDatabase(options.serverUrl, async (url) => {
        const pool = openPool(url, 24)
        const hf = holdfast(pool)
        await hf.migrate()
        samples.push(...(await measureLocks(hf, options)), ...(await measureSagas(hf, options)))
        await hf.close()
        await pool.end()
        samples.push(...(await measurePython(url, options)))
      })
    }
    const targets = [
      atLeast(
        'thrift.lock.vsInProcess',
        pairedRatio(samples, 'lock, 16 at a time', 'thrift', 'in process'),
        0.5,
      ),
      atLeast('thrift.saga.vsHttp', pairedRatio(samples, 'saga, 16 at a time', 'thrift', 'http'), 0.9),
      ...PYTHON_CALLS.map((call) =>
        atMost(
          `thrift.python.${call}.vsHandWritten`,
          pairedRatio(samples, pythonMetric(call), 'holdfast', 'hand-written'),
          2,
        ),
      ),
    ]
    return {
      bench: 'thrift',
      rows: toRows(samples),
      targets: targets.filter(({ value }) => !Number.isNaN(value)),
    }
  },
}

/** One cycle is two calls: it acquires and releases a free lock. */
async function measureLocks(hf: Hf, options: BenchOptions): Promise<Sample[]> {
  const locks = createLocks(hf)
  const server = await serveThrift(hf, { port: 0, token: 'unauthenticated' })
  let n = 0
  const name = (): string => `lock ${n++ % 1_000}`
  const samples = await measure('lock', 'acquire+release/s', options, {
    'in process': async () => (await locks.acquire(name())).release(),
    async thrift() {
      const connection = takeConnection(server)
      const { success: held } = await connection.call(acquireLock, { name: name(), waitTimeoutMs: 30_000 })
      if (!held || !(await connection.call(releaseLock, { held })).success)
        throw new Error('the lock was not held')
      returnConnection(server, connection)
    },
  })
  await server.stop()
  await locks.close()
  return samples
}

async function measureSagas(hf: Hf, options: BenchOptions): Promise<Sample[]> {
  const services = await Promise.all(['accounts', 'stock', 'shipping'].map((name) => startService(hf, name)))
  const sagas = (['http', 'thrift'] as const).map((way) =>
    hf.saga(way, async (s) => {
      for (const service of services)
        await s[way](service.name, { url: service[way], input: { amount: 1 }, compensate: false })
    }),
  )
  const worker = hf.worker(sagas)
  await worker.start()
  const ways = Object.fromEntries(sagas.map((one) => [one.name, () => one.run(undefined)]))
  const samples = await measure('saga', 'sagas/s', options, ways)
  await worker.stop()
  await Promise.all(services.map((service) => service.close()))
  return samples
}

/** A participant that stores its input as its result, on both transports. */
async function startService(hf: Hf, name: string) {
  const participant = barrierOf(internalsOf('bench', hf), 'http')
  const http = createServer(toNodeHandler(sagaStep(hf, { do: async (_, input) => input })))
  await once(http.listen(0, '127.0.0.1'), 'listening')
  const settings = resolveSettings({ port: 0, token: 'unauthenticated' }, internalsOf('bench', hf).log)
  const thrift = await listenOnSocket(settings, [
    handler(holdfastStep, async ({ call: { saga, step, phase, epoch, inputJson } }) => {
      const call = { saga, step, phase: phase as StepPhase, epoch }
      const { kind, result } = await participant.transaction(call, async () => JSON.parse(inputJson), {
        timeoutMs: 10_000,
      })
      return { resultJson: JSON.stringify(result), repeated: kind !== 'done' }
    }),
  ])
  return {
    name,
    http: `http://127.0.0.1:${(http.address() as AddressInfo).port}/step`,
    thrift: `thrift://127.0.0.1:${thrift.port}/step`,
    close: () => Promise.all([once(http.close(), 'close'), thrift.close(AbortSignal.abort())]),
  }
}

async function measure(
  name: string,
  unit: string,
  { scale, only, progress }: BenchOptions,
  ways: Record<string, () => Promise<unknown>>,
): Promise<Sample[]> {
  const samples = await sampleOneAndMany(
    ways,
    { name, unit, only },
    { turns: 4, durationMs: 3_000 * scale },
    progress,
  )
  const metric = `${name}, p50`
  if (only !== undefined && !metric.includes(only)) return samples
  for (const [system, way] of Object.entries(ways)) {
    const times: number[] = []
    await perSecond(1, 1_000 * scale, async () => {
      const beganMs = performance.now()
      await way()
      times.push(performance.now() - beganMs)
    })
    samples.push({ system, metric, unit: 'ms', value: median(times) })
  }
  return samples
}
