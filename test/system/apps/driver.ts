/** Operates an example application from outside: by HTTP, by signals, and by triggers in its database. */

import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import type pg from 'pg'
import { freePorts, isListening } from '#support/ports'
import { until } from '#support/wait'
import { type App, folderOf } from '../../../scripts/apps/install.ts'

export type Service = Awaited<ReturnType<typeof startService>>

export async function startService(app: App, env: NodeJS.ProcessEnv) {
  const [port = 0] = await freePorts(1)
  const child = spawn(process.execPath, ['dist/main.js'], {
    cwd: folderOf(app),
    env: { ...process.env, ...env, HOST: '127.0.0.1', PORT: String(port) },
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (text) => {
      output += text
    })
  const exited = once(child, 'close').then(([code, signal]) => (code ?? signal) as number | string)
  await until(() => child.exitCode !== null || isListening(port), {
    intervalMs: 50,
    what: `${app} to listen`,
  })
  if (child.exitCode !== null) throw new Error(`${app} ended with ${await exited}\n${output}`)

  async function request(path: string, init?: RequestInit) {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, init)
    return { status: response.status, text: await response.text() }
  }

  return {
    request,
    output: () => output,
    status: async (path: string) => (await request(path)).status,
    order: (changes: object = {}, key: string = randomUUID()) =>
      request('/orders', {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'idempotency-key': key },
        body: JSON.stringify({ show: 'hamlet', seats: 1, card: 'visa', ...changes }),
      }),
    isListening: () => isListening(port),
    /** Returns the exit code, or the signal that has ended the process. */
    kill(signal: NodeJS.Signals) {
      child.kill(signal)
      return exited
    },
  }
}

/** The COMMIT of an order with this many seats fails, after the order and its saga were written. */
export const REFUSED_SEATS = 7

/**
 * The points at which a test can block the application. A request is blocked before it inserts its order. A
 * handler is blocked after it has inserted its tickets, and a step before it reserves its seats.
 */
const GATES = { request: 1, handler: 2, step: 3 }

/** The first attempts of the handler fail after they have inserted their tickets. */
const FAILED_ATTEMPTS = 5

export async function addTriggers(pool: pg.Pool): Promise<void> {
  await pool.query(`
    create function gate() returns trigger language plpgsql as
      $$ begin perform pg_advisory_xact_lock_shared(tg_argv[0]::bigint); return new; end $$;
    create trigger request before insert on orders for each row execute function gate(${GATES.request});
    create trigger handler before update on orders for each row execute function gate(${GATES.handler});
    create trigger step before update on shows for each row execute function gate(${GATES.step});
    create sequence attempts;
    create function flaky() returns trigger language plpgsql as
      $$ begin if nextval('attempts') <= ${FAILED_ATTEMPTS} then raise 'failed by the test'; end if; return new; end $$;
    create trigger flaky before update on orders for each row execute function flaky();
    create function refuse() returns trigger language plpgsql as $$ begin raise 'refused by the test'; end $$;
    create constraint trigger refuse after insert on orders initially deferred
      for each row when (new.seats = ${REFUSED_SEATS}) execute function refuse()`)
}

export async function closeGate(pool: pg.Pool, name: keyof typeof GATES) {
  const client = await pool.connect()
  await client.query('select pg_advisory_lock($1)', [GATES[name]])
  const waiters = 'select from pg_stat_activity where pg_backend_pid() = any(pg_blocking_pids(pid))'
  let isOpen = false
  function open(): void {
    if (!isOpen) client.release(true)
    isOpen = true
  }
  return {
    reached: () =>
      until(async () => (await client.query(waiters)).rowCount, {
        intervalMs: 50,
        what: `a ${name} at its gate`,
      }),
    open,
    [Symbol.dispose]: open,
  }
}
