/**
 * Implements `holdfast race --spec FILE.spec`, which runs a PostgreSQL isolation test. The output matches
 * that of PostgreSQL's own `isolationtester`.
 */

import { existsSync, readFileSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { isHoldfastError } from '../../core/errors.ts'
import { parseSpec } from '../../race/spec/parse.ts'
import { runSpec, type SpecRun } from '../../race/spec/run-spec.ts'
import type { SpecClient } from '../../race/spec/spec-connection.ts'
import { CliError, usageError } from '../cli-error.ts'
import { EXIT, hasFlag, type Invocation, type OptionSpec, type Report, textValue } from '../command.ts'
import type { Io } from '../io.ts'
import { loadPg, storeAddress } from '../open-store.ts'

/** The default of `isolationtester` if PGISOLATIONTIMEOUT is not set. */
const STEP_TIMEOUT_SECONDS = 300

/** The settings of PostgreSQL's regression test driver. The expected outputs depend on them. */
const REGRESSION_SETTINGS = [
  ['PGTZ', 'timezone', 'PST8PDT'],
  ['PGDATESTYLE', 'datestyle', 'Postgres, MDY'],
] as const
const REGRESSION_OPTIONS = '-c intervalstyle=postgres_verbose'

export const SPEC_OPTION: OptionSpec = {
  type: 'string',
  value: 'FILE.spec',
  summary: "run a file in PostgreSQL's isolation test language instead, as isolationtester does",
}

/** Runs the spec and streams its output. With `--json`, the output is collected in one field instead. */
export async function runSpecCommand(invocation: Invocation): Promise<Report> {
  const file = resolve(textValue(invocation, 'spec') as string)
  if (!existsSync(file)) throw usageError(`${file} does not exist`)
  const address = storeAddress(invocation)
  if (address.kind !== 'postgres') throw usageError('--spec needs PostgreSQL: pass --store postgres://…')
  const { Client } = await loadPg()
  const began = performance.now()
  let output = ''
  const asJson = hasFlag(invocation, 'json')
  const to = (print: (text: string) => void) => (text: string) => {
    if (asJson) output += text
    else print(text)
  }
  const err = to(invocation.io.err)
  const report = (exitCode: number, found: object): Report => {
    const seconds = (performance.now() - began) / 1000
    return { exitCode, text: [], data: { ok: exitCode === EXIT.ok, ...found, seconds, output } }
  }
  try {
    const run = await runSpecFile({
      file,
      client: (options) => new Client({ connectionString: address.url, ...options }),
      env: invocation.io.env,
      out: to(invocation.io.out),
      err,
    })
    return report(EXIT.ok, run)
  } catch (error) {
    if (isHoldfastError(error, 'RACE_SPEC_MALFORMED'))
      throw new CliError(error.code, EXIT.data, `${file}: ${error.message}`)
    if (!isHoldfastError(error, 'RACE_SPEC_FAILED')) throw error
    // Printed without a prefix, because users compare this output with that of `isolationtester`.
    err(`${error.message}\n`)
    return report(EXIT.problem, { reason: error.message })
  }
}

interface SpecFile extends Pick<Io, 'env' | 'out' | 'err'> {
  readonly file: string
  client(options: { options: string }): SpecClient
}

/** @throws RACE_SPEC_MALFORMED, RACE_SPEC_FAILED */
export async function runSpecFile({ file, client, env, out, err }: SpecFile): Promise<SpecRun> {
  const seconds = env.PGISOLATIONTIMEOUT ?? `${STEP_TIMEOUT_SECONDS}`
  if (!/^[1-9]\d{0,5}$/.test(seconds))
    throw usageError(`PGISOLATIONTIMEOUT must be a whole number of seconds, got "${seconds}"`)
  const spec = parseSpec(readFileSync(file, 'utf8'))
  const options = [
    env.PGOPTIONS ?? REGRESSION_OPTIONS,
    ...REGRESSION_SETTINGS.map(
      ([name, setting, value]) => `-c ${setting}=${escapeBlanks(env[name] ?? value)}`,
    ),
  ].join(' ')
  return runSpec(spec, {
    client: () => client({ options }),
    applicationName: env.PGAPPNAME ?? `isolation/${basename(file, '.spec')}`,
    out,
    err,
    stepTimeoutMs: 1000 * Number(seconds),
  })
}

/** Escapes spaces and backslashes, because the server splits connection options at spaces. */
function escapeBlanks(value: string): string {
  return value.replaceAll(/[\\ ]/g, (character) => `\\${character}`)
}
