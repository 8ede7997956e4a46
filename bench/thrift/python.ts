import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { BenchOptions } from '../lib/bench.ts'
import type { Sample } from '../lib/report.ts'

export const PYTHON_CALLS = ['once', 'publish', 'step']
export const pythonMetric = (call: string): string => `Python ${call}, CPU time`

const pathOf = (file: string) => fileURLToPath(new URL(file, import.meta.url))

/** Runs cpu.py, if HOLDFAST_BENCH_PYTHON names an interpreter that has `psycopg[binary,pool]`. */
export async function measurePython(url: string, { scale, only }: BenchOptions): Promise<Sample[]> {
  const interpreter = process.env.HOLDFAST_BENCH_PYTHON
  const calls = PYTHON_CALLS.filter((call) => pythonMetric(call).includes(only ?? ''))
  if (interpreter === undefined || calls.length === 0) return []
  const env = { ...process.env, PYTHONPATH: pathOf('../../clients/python/src') }
  const args = ['-B', pathOf('cpu.py'), url, `${Math.ceil(2_000 * scale)}`]
  const { stdout } = await promisify(execFile)(interpreter, args, { env })
  const times: Record<string, Record<string, number>> = JSON.parse(stdout)
  return calls.flatMap((call) =>
    Object.entries(times[call] ?? {}).map(([system, value]) => ({
      system,
      metric: pythonMetric(call),
      unit: 'µs',
      value,
    })),
  )
}
