/** Copies a schema between two nodes of Citus with the pg_dump and pg_restore on the PATH. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'

/** Without these settings, Citus would try to create the schema on all nodes. */
const LOCAL_OPTIONS = ['enable_ddl_propagation', 'enable_schema_based_sharding', 'use_citus_managed_tables']
  .map((name) => `-c citus.${name}=off`)
  .join(' ')

interface Copy {
  readonly schema: string
  readonly fromUrl: string
  readonly toUrl: string
  readonly env: NodeJS.ProcessEnv
}

/** Fails if a program is missing, is older than the server, or cannot read the schema. Changes nothing. */
export async function checkCopy(copy: Copy): Promise<void> {
  const dump = start('pg_dump', copy.fromUrl, copy.env, [`--schema="${copy.schema}"`, '--schema-only'])
  const restore = start('pg_restore', copy.toUrl, copy.env, ['--version'])
  for (const { child } of [dump, restore]) child.stdout.resume()
  await Promise.all([dump.ended, restore.ended])
}

/**
 * The copy appears whole or not at all, even if this process is killed: pg_restore rejects a truncated
 * archive.
 */
export async function copySchema(copy: Copy, onBytes: (bytes: number) => void): Promise<void> {
  const { schema, fromUrl, toUrl, env } = copy
  const dump = start('pg_dump', fromUrl, env, [`--schema="${schema}"`, '--format=custom', '--compress=0'])
  const restore = start('pg_restore', toUrl, env, ['--single-transaction'])
  dump.child.stdout.on('data', (chunk: Buffer) => onBytes(chunk.length)).pipe(restore.child.stdin)
  restore.child.stdin.on('error', () => {}) // the failure is reported when pg_restore exits
  try {
    await Promise.all([dump.ended, restore.ended])
  } finally {
    for (const { child } of [dump, restore]) child.kill()
    await Promise.allSettled([dump.ended, restore.ended])
  }
}

/**
 * Starts the program. The password is passed in the environment, because other users of the machine can see a
 * process's arguments.
 */
function start(
  program: string,
  url: string,
  env: NodeJS.ProcessEnv,
  args: readonly string[],
): { child: ChildProcessWithoutNullStreams; ended: Promise<void> } {
  const address = new URL(url)
  const password = address.searchParams.get('password') ?? decodeURIComponent(address.password)
  const options = address.searchParams.get('options') ?? env.PGOPTIONS ?? ''
  address.password = ''
  for (const name of ['password', 'options']) address.searchParams.delete(name)
  const child = spawn(program, [...args, '--no-password', `--dbname=${address.href}`], {
    env: {
      ...env,
      ...(password && { PGPASSWORD: password }),
      PGOPTIONS: `${options} ${LOCAL_OPTIONS}`,
    },
  })
  let complaint = ''
  child.stderr.on('data', (chunk: Buffer) => {
    complaint = (complaint + chunk).slice(-2_000)
  })
  const ended = new Promise<void>((resolve, reject) => {
    child.on('error', (cause) =>
      reject(new Error(`cannot run ${program}: install PostgreSQL's client programs`, { cause })),
    )
    child.on('close', (code) =>
      code === 0 ? resolve() : reject(new Error(complaint.trim() || `${program} was terminated`)),
    )
  })
  return { child, ended }
}
