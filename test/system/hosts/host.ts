import { expect, onTestFailed, onTestFinished } from 'vitest'
import { freePorts, isListening } from '#support/ports'
import { freshPool } from '#support/postgres'
import { spawnProcess, type TestProcess } from '#support/process-killer'
import { until } from '#support/wait'

/** Prepares a database and a port for one shop. */
export async function openHost(cwd: string) {
  const database = await freshPool({}, 'migrated')
  const { pool, url } = database
  await pool.query('create table tickets (dish text); create table stock as select 100 as n')
  const [port] = (await freePorts(1)) as [number]
  const origin = `http://127.0.0.1:${port}`
  const env = { ...process.env, DATABASE_URL: url, PORT: `${port}`, HOSTNAME: '127.0.0.1', ORIGIN: origin }
  const processes: TestProcess[] = []
  let output = ''
  onTestFailed(() => console.error(output.slice(-4_000)))
  onTestFinished(async () => {
    await kill()
    await database.drop()
  })

  /** Kills the process groups, because some commands only launch the server. */
  async function kill(): Promise<void> {
    for (const { running, pid } of processes) if (running) process.kill(-pid, 'SIGKILL')
    await Promise.all(processes.splice(0).map(({ exited }) => exited))
    await until(async () => !(await isListening(port)))
  }

  function spawn(command: string, args: readonly string[], more: NodeJS.ProcessEnv = {}) {
    const started = spawnProcess(command, args, {
      cwd,
      env: { ...env, ...more },
      stdio: 'pipe',
      detached: true,
    })
    processes.push(started)
    for (const stream of [started.child.stdout, started.child.stderr])
      stream?.on('data', (text) => {
        output += text
      })
    return started
  }

  /** Starts a server, and waits until it listens. */
  async function start(command: string, args: readonly string[], more: NodeJS.ProcessEnv = {}) {
    const started = spawn(command, args, more)
    await until(async () => !started.running || isListening(port), { intervalMs: 100, what: 'the server' })
    expect(started.running, output).toBe(true)
    return started
  }

  const call = (path: string, init?: RequestInit) => fetch(origin + path, init)
  const column = async (text: string) => (await pool.query({ text, rowMode: 'array' })).rows.flat()
  const tickets = async () => (await column('select dish from tickets')).sort()

  async function order(dish: string): Promise<void> {
    const request = { method: 'POST', headers: { 'idempotency-key': dish }, body: dish }
    for (;;) {
      const response = await call('/orders', request)
      // 409: the transaction of a killed server has not ended yet.
      expect([201, 409], await response.text()).toContain(response.status)
      if (response.ok) return
    }
  }

  /** Kills the server after its first reply, and then repeats all orders. */
  async function orderThroughCrash(dishes: readonly string[], restart: () => Promise<unknown>) {
    const orders = dishes.map(order)
    await Promise.race(orders)
    await kill()
    await Promise.allSettled(orders)
    await restart()
    for (const dish of dishes) await order(dish)
  }

  async function expectTickets(dishes: readonly string[]): Promise<void> {
    const unfinished = 'select id from holdfast.holdfast_work where ended_at_ms is null'
    await expect.poll(() => column(unfinished), { interval: 200 }).toEqual([])
    await expect.poll(tickets, { interval: 200 }).toEqual([...dishes].sort())
  }

  return { url, port, origin, spawn, start, call, column, tickets, order, orderThroughCrash, expectTickets }
}

export const DISHES = Array.from({ length: 12 }, (_, i) => `dish-${i}`)
