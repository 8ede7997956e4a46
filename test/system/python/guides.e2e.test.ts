/**
 * Follows the package's README and the guides for Django and FastAPI in one shell: saves their files, runs their commands, and checks the output.
 * @module-tag slow
 */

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

const PORT = /8000|909\d/g

const GUIDES = ['django', 'fastapi']
/** With steps of a second, 500 transactions take 17 minutes on SQLite. */
const BACKLOG = Number(process.env.HOLDFAST_TEST_BACKLOG ?? 40)

it('the README leads to a transfer that completes, and one that is compensated', async () => {
  const { ports, blocks, run } = await openGuide('clients/python/README.md', '', (page) =>
    page.slice(0, page.indexOf('The rest of this page')),
  )
  const printed = []
  for (const { info, text } of blocks) {
    if (info === 'text') expect([printed.at(-1), await run('python transfer.py\n')]).toEqual([text, text])
    else printed.push(await run(text))
    if (info === 'sh background') for (const port of ports) await until(() => isListening(port))
  }
  expect(printed.at(-1)).toContain('ada has 70')
  await run('kill $(jobs -p)\n')
  for (const port of ports) await until(async () => !(await isListening(port)))
})

it.each(GUIDES)('%s.md leads to a handled event and a compensated transaction', async (name) => {
  await using database = await freshPool()
  const { page, ports, blocks, run } = await openGuide(`docs/your-stack/${name}.md`, database.url)
  expect(page).toMatch(/"tickets": ?\["soup"\], ?"reservations": ?\["released"\]/)

  let output = async () => ''
  for (const { info, text } of blocks) {
    if (info === 'text') await expect.poll(output, { interval: 200 }).toBe(text)
    else if (info === 'sh poll') output = () => run(text)
    else {
      const printed = await run(text)
      output = async () => printed
      if (info === 'sh background') for (const port of ports) await until(() => isListening(port))
    }
  }
  for (const port of ports) await until(async () => !(await isListening(port)))
})

it.each(GUIDES)(
  '%s.md works off a backlog of slow steps after an outage',
  { timeout: 240_000 + BACKLOG * 5_000 },
  async (name) => {
    await using database = await freshPool()
    const pause = name === 'django' ? '__import__("time").sleep(1)' : 'await __import__("asyncio").sleep(1)'
    const { ports, blocks, run } = await openGuide(`docs/your-stack/${name}.md`, database.url, (page) =>
      page.replaceAll(/def (reserve|charge)\(.*\n/g, `$&    ${pause}\n`),
    )
    let [startShop, startServer] = ['', '']
    for (const { info, text } of blocks) {
      if (info === 'sh background') {
        ;[startShop = '', startServer = ''] = text.split('\n')
        break
      }
      await run(text)
    }
    const eachOrder = (code: string) =>
      run(`python -c 'import os; from holdfast_client.client import *
client = Client(port=${ports[1]}, token=os.environ["HOLDFAST_TOKEN"], timeout_ms=60_000)
for id in map(str, range(${BACKLOG})): ${code}'\n`)

    await run(`${startServer}\n`)
    await until(() => isListening(ports[1] as number))
    await eachOrder('client.submit([Step("shop", "reserve", "soup"), Step("shop", "charge", "visa")], id=id)')
    await run(`${startShop}\n`)
    await eachOrder('client.result(id, wait_timeout_ms=3_600_000)')

    const { reservations } = JSON.parse(await run(`curl -w '\\n' http://127.0.0.1:${ports[0]}/kitchen\n`))
    expect(reservations).toEqual(Array(BACKLOG).fill('held'))
  },
)

/** `blocks` saves the guide's files as it reaches them, and yields its commands and outputs. */
async function openGuide(path: string, url: string, change = (page: string) => page) {
  const folder = tempFolder('guide')
  onTestFinished(folder.remove)
  mkdirSync(folder.file('node_modules/.bin'), { recursive: true })
  linkPackages(folder.path)
  symlinkSync(join(root, 'dist/cli/main.js'), folder.file('node_modules/.bin/holdfast'))
  const source = change(readFileSync(join(root, path), 'utf8'))
  const named = [...new Set(source.match(PORT))].sort()
  const ports = await freePorts(named.length)
  const page = source
    .replaceAll(PORT, (port) => `${ports[named.indexOf(port)]}`)
    .replace(/postgresql:\/\/\S+/, url)
  function* blocks() {
    for (const [, verb, file = '', info = '', text = ''] of page.matchAll(BLOCK)) {
      if (verb !== undefined) (verb === 'Save' ? writeFileSync : appendFileSync)(folder.file(file), text)
      else if (info !== 'sh install') yield { info, text }
    }
  }
  return { page, ports, blocks: blocks(), run: openShell(folder.path) }
}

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
