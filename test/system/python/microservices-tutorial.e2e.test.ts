/** Follows docs/services/saga-tutorial.md, whose last step needs Python. Links replace its `sh install` blocks. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freePorts } from '#support/ports'
import { openSqlite } from '#support/sqlite'
import { until } from '#support/wait'
import { expectedLine, NPX } from '../docs/follow-guide.ts'
import { python } from './python.ts'

/** Runs a command as in a terminal of its own, where Ctrl-C reaches all of its processes. */
function openTerminal(cwd: string, command: string) {
  const child = spawn('sh', ['-ec', `${NPX}\n${command}`], { cwd, detached: true })
  const terminal = { command, out: '', err: '', hasEnded: false, stop, lines }
  child.stdout.on('data', (text) => (terminal.out += text))
  child.stderr.on('data', (text) => (terminal.err += text))
  const closed = once(child, 'close').then(() => (terminal.hasEnded = true))
  async function stop(signal: NodeJS.Signals): Promise<void> {
    if (!terminal.hasEnded) process.kill(-Number(child.pid), signal)
    await closed
  }
  async function lines(): Promise<string[]> {
    await closed
    expect(child.exitCode, `${command}\n${terminal.err}`).toBe(0)
    return terminal.out.trimEnd().split('\n')
  }
  onTestFinished(() => stop('SIGKILL'))
  return terminal
}

async function followTutorial(cwd: string): Promise<void> {
  const page = readFileSync(join(root, 'docs/services/saga-tutorial.md'), 'utf8')
  const ports = await freePorts(3)
  const services: ReturnType<typeof openTerminal>[] = []
  let waiting: ReturnType<typeof openTerminal> | undefined
  let expectOutput: (lines: unknown[]) => unknown
  const linesOf = (text: string) => text.trimEnd().split('\n')

  const steps: Record<string, (text: string) => unknown> = {
    'sh install'() {},
    async sh(command) {
      const printed = await openTerminal(cwd, command).lines()
      expectOutput = (lines) => expect(printed, printed.join('\n')).toEqual(lines)
    },
    'sh until'(command) {
      expectOutput = (lines) => expect.poll(() => openTerminal(cwd, command).lines()).toEqual(lines)
    },
    'sh waits'(command) {
      waiting = openTerminal(cwd, command)
    },
    async 'sh background'(commands) {
      for (const service of linesOf(commands).map((command) => openTerminal(cwd, command))) {
        services.push(service)
        await until(() => service.hasEnded || /is ready|has started/.test(service.out + service.err))
        expect(service.hasEnded, service.err).toBe(false)
      }
    },
    text: (text) => expectOutput(linesOf(text).map(expectedLine)),
    'text waited': async (text) => expect(await waiting?.lines()).toEqual(linesOf(text)),
    diff(text) {
      const file = join(cwd, 'orders.ts')
      for (const [, before = '', after = ''] of text.matchAll(/^-(.*)\n\+(.*)/gm))
        writeFileSync(file, readFileSync(file, 'utf8').replace(before, after))
    },
  }

  function save(file: string, text: string): void {
    const example = readFileSync(join(root, 'examples/microservices', file), 'utf8')
    expect(text.replace(`// ${file}\n`, ''), file).toBe(example)
    writeFileSync(
      join(cwd, file),
      text.replace(/(?<=_PORT=)\d+/g, () => String(ports.pop())),
    )
  }

  const parts = /<!-- stop (.*) -->|(?:as `(\S+)`:\n\n)?^```(.+)\n([\s\S]*?)^```$/gm
  for (const [, stopped, file, info = '', text = ''] of page.matchAll(parts)) {
    if (stopped !== undefined) {
      for (const name of stopped.split(' '))
        await services.findLast(({ command }) => command.endsWith(name))?.stop('SIGINT')
    } else if (file !== undefined) save(file, text)
    else await (steps[info] ?? expect.unreachable)(text)
  }
}

it('charges, refunds and ships each order once, through an outage and a move to Python', async () => {
  const folder = tempFolder('microservices')
  onTestFinished(folder.remove)
  writeFileSync(folder.file('package.json'), '{ "type": "module" }\n')
  linkPackages(folder.path, 'express', 'zod', '@opentelemetry')
  mkdirSync(folder.file('.venv/bin'), { recursive: true })
  writeFileSync(folder.file('.venv/bin/python'), `#!/bin/sh\nexec "${python}" "$@"\n`, { mode: 0o755 })

  await followTutorial(folder.path)

  function read(service: string, query: string): string[] {
    const db = openSqlite(folder.file(`${service}.db`))
    onTestFinished(() => void db.close())
    return db
      .prepare(query)
      .all()
      .map((row) => Object.values(row as object).join(' '))
  }
  expect(read('payments', 'select * from ledger')).toEqual([
    'order-1 2500',
    'order-2 2500',
    'order-2 -2500',
    'order-3 2500',
    'order-4 2500',
    'order-5 2500',
  ])
  expect(read('stock', 'select * from parcel')).toEqual(['order-1', 'order-3', 'order-4', 'order-5'])
  expect(read('stock', 'select * from item')).toEqual(['book 96', 'lamp 0'])
  const [ofFourthOrder = ''] = readFileSync(folder.file('spans.log'), 'utf8').split(/(?<=process shipments)/)
  expect(new Set(ofFourthOrder.match(/^\w+(?=.*(?:saga|step|process))/gm)).size).toBe(1)
})
