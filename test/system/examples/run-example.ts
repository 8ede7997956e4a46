import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { root } from '#support/checkout'

export interface Ended {
  readonly code: number | string
  readonly stdout: string
  readonly stderr: string
}

/** Runs the program behind `npm run example -- …`, and waits for its end. */
export function runExample(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Ended> {
  const options = { cwd: root, env: { ...process.env, ...env } }
  return new Promise((resolve) => {
    execFile(process.execPath, ['scripts/example.mjs', ...args], options, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? error?.signal ?? 0, stdout, stderr }),
    )
  })
}

/** Expects that the output fits 80 columns, and that its last line names a file of the checkout. */
export function expectToReadNext(output: string, file: string): void {
  const lines = output.trimEnd().split('\n')
  expect(lines.filter((line) => line.length > 80)).toEqual([])
  expect(lines.at(-1)?.trim()).toBe(`Read next: ${file}`)
  expect(existsSync(join(root, file)), file).toBe(true)
}

/** Runs the example `locks`, and checks the end of its three scenes. */
export async function expectFencingToHold(options: readonly string[]): Promise<void> {
  const { code, stdout, stderr } = await runExample(['locks', ...options])
  expect([code, stderr], stdout).toEqual([0, ''])
  const lost = ['ada adds 10, and writes 110', 'The balance is 110']
  const kept = ['ada tries to write 110, and is rejected: STALE_FENCE', 'The balance is 150']
  expect(stdout.match(/^A \w+ with.*|ada (adds|tries).*|The balance is \d+/gm)).toEqual([
    ...['A lock without fencing', ...lost, 'A lock with fencing', ...kept],
    ...['A leader with fencing', ...kept],
  ])
  expectToReadNext(stdout, 'examples/locks/holder.ts')
}
