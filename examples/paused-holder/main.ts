/**
 * Shows why a lock needs fencing. Alice acquires a lock and is paused (SIGSTOP) until her lease expires.
 * Bob acquires the lock and writes. Alice then resumes and writes too. The scenario runs without and with
 * `fence`. The exit status is 0 if Alice's stale write succeeds only in the run without `fence`.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { holdfast, sql } from 'holdfast'

interface Line {
  readonly name: string
  readonly did: string
  readonly token?: string
  readonly code?: string
  readonly message?: string
}

const folder = mkdtempSync(join(tmpdir(), 'holdfast-paused-'))
const children: ChildProcess[] = []
try {
  const without = await run('unguarded')
  const withGuard = await run('guarded')
  print(`\nlast writer without fencing: ${without}; with fencing: ${withGuard}\n`)
  process.exitCode = without === 'alice' && withGuard === 'bob' ? 0 : 1
} finally {
  for (const child of children) child.kill('SIGKILL')
  rmSync(folder, { recursive: true, force: true })
}

async function run(way: 'guarded' | 'unguarded'): Promise<string> {
  print(`\n${way === 'guarded' ? 'with fence(hf, tx, lock)' : 'without fencing'}\n`)
  const path = join(folder, `${way}.db`)
  process.emitWarning = () => {} // hides the warning that node:sqlite is experimental
  const hf = holdfast(`sqlite:${path}`)
  await hf.migrate()
  await hf.transaction(async (tx) => {
    await tx.execute('create table report (written_by text not null)')
    await tx.execute("insert into report values ('nobody')")
  })

  const alice = start('alice', path, way)
  await alice.did('acquired')
  alice.child.kill('SIGSTOP')
  print('  alice is paused\n')
  const bob = start('bob', path, way)
  await bob.did('acquired')
  bob.write()
  await bob.did('wrote')
  alice.child.kill('SIGCONT')
  print('  alice resumes\n')
  alice.write()
  await alice.did('wrote', 'was refused')
  const [row] = await hf.transaction((tx) =>
    tx.query<{ by: string }>(sql`select written_by as by from report`),
  )
  for (const { child } of [alice, bob]) child.kill('SIGKILL')
  await hf.close()
  return row?.by ?? ''
}

function start(name: string, path: string, way: string) {
  const built = fileURLToPath(new URL('./holder.js', import.meta.url))
  const program = existsSync(built) ? [built] : ['--import', 'tsx', built.replace(/\.js$/, '.ts')]
  const child = spawn(process.execPath, [...program, path, name, way], { stdio: ['pipe', 'pipe', 'inherit'] })
  children.push(child)
  const lines: Line[] = []
  let onLine = (): void => {}
  createInterface({ input: child.stdout }).on('line', (text) => {
    const line = JSON.parse(text) as Line
    lines.push(line)
    const detail = line.token !== undefined ? ` the lock, token ${line.token}` : ''
    print(
      `  ${name} ${line.did}${detail}${line.code === undefined ? '' : `: ${line.code}, ${line.message}`}\n`,
    )
    onLine()
  })
  const ended = new Promise<never>((_, reject) => {
    child.once('exit', (code) => reject(new Error(`${name} exited with status ${code}`)))
  })
  ended.catch(() => {})
  return {
    child,
    write: () => child.stdin.write('write\n'),
    async did(...what: string[]): Promise<void> {
      while (!lines.some((line) => what.includes(line.did))) {
        await Promise.race([
          new Promise<void>((resolve) => {
            onLine = resolve
          }),
          ended,
        ])
      }
    },
  }
}

function print(text: string): void {
  process.stdout.write(text)
}
