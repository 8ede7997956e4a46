import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { until } from '#support/wait'
import { main } from '../cli/process.ts'

/** Runs `holdfast studio` as a process. */
export function startCommand(...args: string[]) {
  const child = spawn(process.execPath, [main, 'studio', ...args])
  const exited = once(child, 'exit')
  let printed = ''
  child.stderr.on('data', (chunk) => {
    printed += chunk
  })
  return {
    async address(index: number): Promise<URL> {
      const find = () => printed.match(/http:\S+(?=\n)/g)?.[index]
      await until(() => find() ?? child.exitCode !== null)
      return new URL(find() ?? printed)
    },
    /** Returns the exit code. */
    async stop(): Promise<unknown> {
      child.kill('SIGTERM')
      return (await exited)[0]
    },
    [Symbol.dispose]: () => void child.kill('SIGKILL'),
  }
}
