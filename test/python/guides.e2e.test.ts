/** Follows the guides for Django and FastAPI in one shell: saves their files, runs their commands, and checks the output. */

import { spawn } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { expect, it, onTestFinished } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freePorts, isListening } from '#support/ports'
import { freshPool } from '#support/postgres'
import { until } from '#support/wait'
import { python } from './python.ts'

const BLOCK = /(?:(Save|Append) this \w+ `([^`]+)`:\n\n)?^```([^\n]+)\n(.*?)^```$/gms

it.each(['django', 'fastapi'])(
  '%s.md leads to a handled event and a compensated transaction',
  async (name) => {
    await using database = await freshPool()
    const folder = tempFolder('guide')
    onTestFinished(folder.remove)
    mkdirSync(folder.file('node_modules/.bin'), { recursive: true })
    linkPackages(folder.path)
    symlinkSync(join(root, 'packages/holdfast/dist/cli/main.js'), folder.file('node_modules/.bin/holdfast'))
    const ports = await freePorts(2)
    const page = readFileSync(join(root, `docs/tutorial/${name}.md`), 'utf8')
      .replaceAll(/8000|9090/g, (port) => `${ports[port === '8000' ? 0 : 1]}`)
      .replace(/postgresql:\/\/\S+/, database.url)
    expect(page).toMatch(/"tickets": ?\["soup"\], ?"reservations": ?\["released"\]/)

    const run = openShell(folder.path)
    let output = async () => ''
    for (const [, verb, file = '', info = '', text = ''] of page.matchAll(BLOCK)) {
      if (verb !== undefined) (verb === 'Save' ? writeFileSync : appendFileSync)(folder.file(file), text)
      else if (info === 'text') await expect.poll(output, { interval: 200 }).toBe(text)
      else if (info === 'sh poll') output = () => run(text)
      else if (info !== 'sh install') {
        const printed = await run(text)
        output = async () => printed
        if (info === 'sh background') for (const port of ports) await until(() => isListening(port))
      }
    }
    for (const port of ports) await until(async () => !(await isListening(port)))
  },
)

/** Returns a function that runs commands and returns their standard output. It throws if a command fails. */
function openShell(cwd: string): (commands: string) => Promise<string> {
  const PATH = [dirname(python), process.env.PATH].join(delimiter)
  const shell = spawn('bash', ['-e'], { cwd, env: { ...process.env, PATH }, detached: true })
  onTestFinished(() => {
    try {
      process.kill(-(shell.pid as number), 'SIGKILL')
    } catch {} // all its processes have ended
  })
  let errors = ''
  shell.stderr.on('data', (data) => (errors += String(data)))
  const lines = createInterface(shell.stdout)[Symbol.asyncIterator]()
  shell.stdin.write(`trap 'echo "-- failed"' EXIT\n`)
  return async (commands) => {
    shell.stdin.write(`{\n${commands}} </dev/null\necho "-- done"\n`)
    let printed = ''
    for (let line = await lines.next(); line.value !== '-- done'; line = await lines.next()) {
      if (line.done || line.value === '-- failed') throw new Error(`${commands}\n${printed}\n${errors}`)
      printed += `${line.value}\n`
    }
    return printed
  }
}
