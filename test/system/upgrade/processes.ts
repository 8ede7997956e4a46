/** Starts the processes of either release: service.ts, and commands in a user's project. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, realpathSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { NPX } from '../docs/follow-guide.ts'
import { CHECKOUTS, type Release, serviceOf, usersEnv } from './previous-release.ts'
import type { Operations, Settings } from './service.ts'

/** An operation rejects if it throws in the process, or if the process ends. */
export type Service = Operations & { readonly of: Release; stop(): Promise<void> }

export async function startService(release: Release, settings: Settings): Promise<Service> {
  const args = [serviceOf(release), JSON.stringify({ ...settings, release })]
  const child = spawn(process.execPath, args, { env: usersEnv() })
  const closed = once(child, 'close')
  const hasEnded = closed.then(() => ({ error: 'the process has ended' }))
  const kill = async () => {
    child.kill('SIGKILL')
    await closed
  }
  onTestFinished(kill)
  // Vitest shows this output if the test fails.
  child.stderr.on('data', (text) => console.error(`${release} ${child.pid}: ${text}`))
  child.stdin.on('error', () => {}) // `hasEnded` reports it

  type Response = { value?: unknown; error?: string }
  const calls: ((response: Response) => void)[] = []
  createInterface({ input: child.stdout }).on('line', (line) => {
    const { call, ...response } = JSON.parse(line)
    calls[call]?.(response)
  })
  async function send(operation: string, args: unknown[]): Promise<unknown> {
    const response = new Promise<Response>((resolve) => calls.push(resolve))
    child.stdin.write(`${JSON.stringify({ call: calls.length - 1, operation, args })}\n`)
    const { value, error }: Response = await Promise.race([response, hasEnded])
    if (error !== undefined) throw new Error(`${operation} failed on the ${release} release: ${error}`)
    return value
  }

  const own: Record<string, unknown> = { of: release, stop: () => send('close', []).then(kill) }
  const service = new Proxy(own, {
    // A service is no promise, so it must not have a method `then`.
    get: (_, key: string) =>
      key in own || key === 'then' ? own[key] : (...args: unknown[]) => send(key, args),
  }) as Service
  expect(fileURLToPath(await service.library())).toBe(join(packageOf(release, 'holdfast'), 'dist/index.js'))
  return service
}

/** Returns an empty folder in which the release is installed. */
export function projectWith(release: Release): string {
  const folder = tempFolder('upgrade')
  onTestFinished(folder.remove)
  mkdirSync(folder.file('node_modules'))
  for (const name of ['holdfast', 'holdfast-devtools', 'libsql', 'pg'])
    symlinkSync(packageOf(release, name), folder.file(`node_modules/${name}`))
  return folder.path
}

/** Runs shell commands without blocking the test's load. */
export async function runIn(cwd: string, commands: string, env: NodeJS.ProcessEnv = {}) {
  const child = spawn('sh', ['-ec', `${NPX}\n${commands}`], { cwd, env: { ...usersEnv(), ...env } })
  onTestFinished(() => void child.kill())
  let [out, err] = ['', '']
  child.stdout.on('data', (text) => (out += text))
  child.stderr.on('data', (text) => (err += text))
  const [code] = await once(child, 'close')
  return { code: code as number | null, out, all: `${commands}\n${out}${err}` }
}

const packageOf = (release: Release, name: string): string =>
  realpathSync(join(CHECKOUTS[release], 'node_modules', name))
