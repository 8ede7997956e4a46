/** Starts the compiled demo from dist, so that its many processes do not each have to compile TypeScript. */
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'

const main = fileURLToPath(new URL('../../../out/examples/food-delivery/main.js', import.meta.url))

export interface StartedDemo {
  readonly child: ChildProcess
  /** The exit code, or null if the process was killed. */
  readonly exited: Promise<number | null>
  stdout(): string
  stderr(): string
  leftFolders(): string[]
}

/** Starts the demo with a private TMPDIR, so that the test can detect leftover files. */
export function startDemo(args: readonly string[]): StartedDemo {
  expect(existsSync(main), 'dist is missing: run "npm run build"').toBe(true)
  const folder = tempFolder('demo')
  onTestFinished(folder.remove)
  const child = spawn(process.execPath, [main, ...args], {
    env: { ...process.env, TMPDIR: folder.path, NO_COLOR: '1' },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  let stdout = ''
  let stderr = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    stdout += text
  })
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr += text
  })
  const exited = new Promise<number | null>((resolve) => child.once('close', (code) => resolve(code)))
  return {
    child,
    exited,
    stdout: () => stdout,
    stderr: () => stderr,
    leftFolders: () => readdirSync(folder.path).filter((name) => name.startsWith('holdfast-demo-')),
  }
}

/** Runs a flow to completion and parses its JSON output. `Run` declares the fields that the test reads. */
export async function runFlow<Run>(
  flow: string,
  args: readonly string[],
): Promise<{ code: number | null; stderr: string; runs: Run[]; ok: boolean }> {
  const started = startDemo(['--flow', flow, '--json', ...args])
  const code = await started.exited
  return { code, stderr: started.stderr(), ...(JSON.parse(started.stdout()) as { runs: Run[]; ok: boolean }) }
}
