import { readdirSync, readFileSync } from 'node:fs'
import type pg from 'pg'

const US_PER_TICK = 10_000

/** Returns a function that reads the processor time of all processes of a PostgreSQL server on this machine, in microseconds. Needs Linux. */
export async function cpuOfServer(pool: pg.Pool): Promise<() => number> {
  const { rows } = await pool.query('select pg_backend_pid() as pid')
  const server = fieldsOf(`${rows[0].pid}/stat`)[3]
  return () => {
    const stat = fieldsOf(`${server}/stat`)
    const endedUs = (Number(stat[15] ?? 0) + Number(stat[16] ?? 0)) * US_PER_TICK
    const children = fieldsOf(`${server}/task/${server}/children`)
    return children.reduce((sum, pid) => sum + Number(fieldsOf(`${pid}/schedstat`)[0] ?? 0) / 1_000, endedUs)
  }
}

/** Like `cpuOfServer`, for the processes that are now in a process group. The resolution is 10 ms. */
export function cpuOfGroup(group: string): () => number {
  const pids = readdirSync('/proc').filter((pid) => /^\d+$/.test(pid) && fieldsOf(`${pid}/stat`)[4] === group)
  return () =>
    pids
      .flatMap((pid) => fieldsOf(`${pid}/stat`).slice(13, 15))
      .reduce((sum, ticks) => sum + Number(ticks) * US_PER_TICK, 0)
}

function fieldsOf(path: string): string[] {
  try {
    return readFileSync(`/proc/${path}`, 'utf8').trim().split(' ')
  } catch {
    return [] // the process has ended, or runs elsewhere
  }
}
