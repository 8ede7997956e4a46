import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { holdfast } from 'holdfast'
import type { Path, Result } from './path.ts'

const TARGETS = { once: 4, handle: 4, publish_many: 5 }
const CALLS = 50
const pathOf = (file: string) => fileURLToPath(new URL(file, import.meta.url))

/** Counts whole transactions on psycopg. The difference between two runs leaves out the connection and the warm-up. */
export const python: Path = async ({ url, directUrl, tripsOf }) => {
  const interpreter = process.env.HOLDFAST_BENCH_PYTHON
  if (interpreter === undefined) return []
  const hf = holdfast(directUrl)
  await hf.migrate()
  await hf.transaction((tx) => tx.execute('create table effect (n integer)'))
  await hf.close()
  const env = { ...process.env, PYTHONPATH: pathOf('../../clients/python/src') }
  const results: Result[] = []
  for (const [call, max] of Object.entries(TARGETS)) {
    const run = (count: number) =>
      tripsOf(() =>
        promisify(execFile)(interpreter, ['-B', pathOf('calls.py'), url, call, `${count}`], { env }),
      )
    const value = ((await run(2 * CALLS)) - (await run(CALLS))) / CALLS
    results.push({ system: call, metric: 'Python', unit: 'round trips', value, max })
  }
  return results
}
