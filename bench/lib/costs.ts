import { readFileSync } from 'node:fs'
import type pg from 'pg'
import type { Sample } from './report.ts'

interface Counts {
  readonly roundTrips: number
  readonly statements: number
  /** CPU time of the server processes for these connections, in microseconds. NaN if it is not available. */
  readonly serverCpuUs: number
}

/**
 * Counts round trips and statements, including BEGIN and COMMIT, on the connections that the pool opens after
 * this call.
 */
export function countFlights(pool: pg.Pool): () => Counts {
  let roundTrips = 0
  let statements = 0
  const pids: number[] = []
  pool.on('connect', (client) => {
    const { connection, processID } = client as unknown as {
      connection: NodeJS.EventEmitter
      processID: number
    }
    pids.push(processID)
    connection.on('readyForQuery', () => roundTrips++)
    connection.on('commandComplete', () => statements++)
  })
  return () => ({ roundTrips, statements, serverCpuUs: pids.reduce((sum, pid) => sum + cpuUsOf(pid), 0) })
}

/** Returns the CPU time of a local PostgreSQL process. Linux reports it in `schedstat`, in nanoseconds. */
function cpuUsOf(pid: number): number {
  try {
    if (!readFileSync(`/proc/${pid}/comm`, 'utf8').startsWith('postgres')) return Number.NaN
    return Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[0]) / 1000
  } catch {
    return Number.NaN
  }
}

/**
 * Measures the cost per call of each variant: round trips, statements, WAL bytes, and CPU time of client and
 * server. Nothing else may use the server or the pool during the measurement.
 */
export async function sampleCosts(
  variants: Readonly<Record<string, () => Promise<unknown>>>,
  { pool, counts, name }: { pool: pg.Pool; counts: () => Counts; name: string },
  { clients, calls }: { clients: number; calls: number },
): Promise<Sample[]> {
  const samples: Sample[] = []
  const run = async (variant: () => Promise<unknown>): Promise<void> => {
    let left = calls
    const client = async () => {
      while (left-- > 0) await variant()
    }
    await Promise.all(Array.from({ length: clients }, client))
  }
  for (const [system, variant] of Object.entries(variants)) {
    // The first change to a page after a checkpoint writes the whole page to the WAL. A warm-up run keeps
    // most of these writes out of the measurement.
    await pool.query('checkpoint')
    await run(variant)
    const walBefore = await walBytes(pool)
    const before = counts()
    const cpuBefore = process.cpuUsage()
    await run(variant)
    const cpu = process.cpuUsage(cpuBefore)
    const after = counts()
    const wal = (await walBytes(pool)) - walBefore
    const costs = {
      'round trips': (after.roundTrips - before.roundTrips) / calls,
      statements: (after.statements - before.statements) / calls,
      'bytes of WAL': wal / calls,
      'µs of CPU, client': (cpu.user + cpu.system) / calls,
      'µs of CPU, server': (after.serverCpuUs - before.serverCpuUs) / calls,
    }
    for (const [unit, value] of Object.entries(costs))
      if (!Number.isNaN(value)) samples.push({ system, metric: `${name}: ${unit}`, unit, value })
  }
  return samples
}

/** Returns the total number of bytes that the server has written to the WAL. */
export async function walBytes(pool: pg.Pool): Promise<number> {
  const { rows } = await pool.query("select (pg_current_wal_insert_lsn() - '0/0'::pg_lsn)::float8 as bytes")
  return rows[0].bytes
}
