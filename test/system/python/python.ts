import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { onTestFinished } from 'vitest'

export const packageFolder = fileURLToPath(new URL('../../../clients/python', import.meta.url))

/** The interpreter that has the package and all drivers. */
export const python = process.env.HOLDFAST_TEST_PYTHON ?? ''
if (python === '') throw new Error('run these tests with "npm run test:long -- --project python"')

/** Runs Python in the package's folder and returns its output. Throws with the output if it fails. */
export async function runPython(...args: string[]): Promise<string> {
  const child = spawn(python, args, { cwd: packageFolder })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += String(text)))
  const [code] = await once(child, 'close')
  if (code !== 0) throw new Error(`python ${args.join(' ')} exited with ${code}\n${output}`)
  return output
}

/** Runs a script of this folder until the test ends. */
export function startPython(script: string, ...args: string[]) {
  const path = fileURLToPath(new URL(script, import.meta.url))
  const child = spawn(python, [path, ...args], { stdio: ['pipe', 'pipe', 'inherit'] })
  const closed = once(child, 'close')
  async function kill(): Promise<void> {
    child.kill('SIGKILL')
    await closed
  }
  onTestFinished(kill)
  const line = createInterface(child.stdout)[Symbol.asyncIterator]().next()
  return { firstLine: line.then(({ value }) => String(value)), kill }
}
