import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'

export const packageFolder = fileURLToPath(new URL('../../clients/python', import.meta.url))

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
