import { HoldfastError } from '../../core/errors.ts'

import { blockedBy } from './blocked.ts'
import { permutationsOf } from './permutations.ts'
import { printTable } from './print-table.ts'
import { runPermutation } from './run-permutation.ts'
import { wholeMessage } from './server-message.ts'
import type { Spec, SpecPermutation } from './spec.ts'
import { type SpecClient, SpecConnection } from './spec-connection.ts'

interface SpecRunOptions {
  /** Creates an unconnected client. Called once per session, and once for the control connection. */
  client(): SpecClient
  /** The prefix of each session's `application_name`. Some specs use it to look up their sessions. */
  readonly applicationName: string
  /** Receives the text that `isolationtester` writes to standard output. */
  out(text: string): void
  /** Receives the text that `isolationtester` writes to standard error: failed teardowns and unused steps. */
  err(text: string): void
  /** A step is cancelled after this time. After twice this time, the run fails. */
  readonly stepTimeoutMs: number
}

export interface SpecRun {
  readonly sessions: number
  readonly permutations: number
  /** The number of steps that were reported as waiting. */
  readonly waits: number
}

/**
 * Runs every permutation of a spec and writes the same text as PostgreSQL's `isolationtester`.
 *
 * Each session keeps one connection for the whole run. A control connection runs the global setup and
 * teardown, and checks for lock waits.
 * @throws RACE_SPEC_FAILED if the run cannot continue; the output up to that point is valid
 * @throws STORE_UNAVAILABLE before any step has run
 */
export async function runSpec(spec: Spec, options: SpecRunOptions): Promise<SpecRun> {
  const { out, err } = options
  for (const name of spec.unused) err(`unused step name: ${name}\n`)
  out(`Parsed test spec with ${spec.sessions.length} sessions\n`)
  const watcher = options.client()
  const control = new SpecConnection('control connection', watcher, () => {})
  const sessions = spec.sessions.map(({ name }) => {
    return new SpecConnection(name, options.client(), (text) => out(`${name}: ${text}`))
  })
  try {
    await connect([control, ...sessions], options.applicationName)
    const isBlocked = await blockedBy(
      watcher,
      sessions.map(({ processId }) => processId),
    )
    const cancel = async (processId: number) => {
      await watcher.query('select pg_catalog.pg_cancel_backend($1)', [processId])
    }
    const context = { spec, control, sessions, out, err }
    let permutations = 0
    let waits = 0
    for (const permutation of permutationsOf(spec)) {
      await prepare(context, permutation)
      waits += await runPermutation(permutation, { ...options, out, sessions, isBlocked, cancel })
      await tearDown(context)
      permutations += 1
    }
    return { sessions: sessions.length, permutations, waits }
  } finally {
    await Promise.all([...sessions, control].map((connection) => connection.close()))
  }
}

async function connect(connections: readonly SpecConnection[], applicationName: string): Promise<void> {
  try {
    for (const connection of connections) await connection.open(applicationName)
  } catch (cause) {
    throw new HoldfastError(
      'STORE_UNAVAILABLE',
      { reason: 'the store cannot be reached' },
      { outcome: 'not-applied', cause },
    )
  }
}

interface SpecRunContext {
  readonly spec: Spec
  readonly control: SpecConnection
  readonly sessions: readonly SpecConnection[]
  out(text: string): void
  err(text: string): void
}

async function prepare(
  { spec, control, sessions, out }: SpecRunContext,
  permutation: SpecPermutation,
): Promise<void> {
  out(`\nstarting permutation:${permutation.map(({ step }) => ` ${step.name}`).join('')}\n`)
  const jobs = [
    ...spec.setups.map((sql) => ({ connection: control, sql, label: 'setup' })),
    ...spec.sessions.map(({ name, setup }, at) => ({
      connection: sessions[at] as SpecConnection,
      sql: setup,
      label: `setup of session ${name}`,
    })),
  ]
  for (const { connection, sql, label } of jobs) {
    const failure = await runBlock(connection, sql, out)
    if (failure !== undefined)
      throw new HoldfastError('RACE_SPEC_FAILED', { reason: `${label} failed: ${failure}` })
  }
}

/** Runs the teardown blocks. A failure is printed, but does not stop the run. */
async function tearDown({ spec, control, sessions, out, err }: SpecRunContext): Promise<void> {
  const jobs = [
    ...spec.sessions.map(({ name, teardown }, at) => ({
      connection: sessions[at] as SpecConnection,
      sql: teardown,
      label: `teardown of session ${name}`,
    })),
    { connection: control, sql: spec.teardown, label: 'teardown' },
  ]
  for (const { connection, sql, label } of jobs) {
    const failure = await runBlock(connection, sql, out)
    if (failure !== undefined) err(`${label} failed: ${failure}`)
  }
}

/**
 * Runs a setup or teardown block and prints the rows of its last statement. Returns the error text, if any.
 */
async function runBlock(
  connection: SpecConnection,
  sql: string | undefined,
  out: (text: string) => void,
): Promise<string | undefined> {
  if (sql === undefined) return undefined
  const last = (await connection.run(sql)).at(-1)
  if (last?.kind === 'rows') out(printTable(last.table))
  if (last?.kind !== 'error') return undefined
  return typeof last.message === 'string' ? last.message : wholeMessage(last.message, 'error', sql)
}
