import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { expect, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { until } from '#support/wait'
import { ClientConnection } from '../../src/primitives/thrift/client-connection.ts'
import { main } from './process.ts'

export function writeConfig(config: object | string) {
  const folder = tempFolder('serve')
  onTestFinished(folder.remove)
  const text =
    typeof config === 'string'
      ? config
      : JSON.stringify({ store: 'sqlite:store.db', listen: { port: 0, token: 'unauthenticated' }, ...config })
  writeFileSync(folder.file('holdfast.json'), text)
  return folder
}

const READY = /listening for Thrift|holdfast serve has started/

/** Runs `holdfast serve` until the test ends. */
export async function serve(config: object, nodeOptions: readonly string[] = []) {
  const folder = writeConfig(config)
  const child = spawn(process.execPath, [...nodeOptions, main, 'serve', '--migrate'], { cwd: folder.path })
  const closed = once(child, 'close')
  onTestFinished(() => void child.kill('SIGKILL'))
  let log = ''
  child.stderr.on('data', (data) => (log += String(data)))
  await until(() => child.exitCode !== null || READY.test(log))
  expect(log).toMatch(READY)
  const port = Number(/listening for Thrift on 127.0.0.1:(\d+)/.exec(log)?.[1])
  let client: ClientConnection | undefined
  async function stop(): Promise<void> {
    child.kill()
    expect((await closed)[0], log).toBe(0)
  }
  return {
    folder,
    port,
    stop,
    log: () => log,
    get client() {
      client ??= new ClientConnection({ host: '127.0.0.1', port, transport: 'buffered' })
      return client
    },
  }
}
