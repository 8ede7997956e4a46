/** Runs the turns of one system, until the benchmark disconnects. */
import { perSecond } from '../lib/clients.ts'
import { openPool } from '../lib/server.ts'
import { byHand, type Case, CLIENTS, type Requests, withHoldfast } from './cases.ts'
import { LIBRARIES } from './libraries.ts'

export interface Turn {
  readonly request: Case
  readonly url: string
  readonly durationMs: number
}

export interface TurnResult {
  readonly calls: number
  readonly rate: number
  readonly cpuUs: number
}

const CONNECTIONS = 10

const [code, libraryName] = process.argv.slice(2) as ['holdfast' | 'by hand', keyof typeof LIBRARIES]
const requestsByUrl = new Map<string, Requests>()

async function open(url: string): Promise<Requests> {
  const library = LIBRARIES[libraryName](openPool(url, CONNECTIONS))
  if (code === 'by hand') return byHand(library)
  const hf = library.connect()
  await hf.migrate()
  return withHoldfast(library, hf)
}

async function run({ request, url, durationMs }: Turn): Promise<TurnResult> {
  const requests = requestsByUrl.get(url) ?? (await open(url))
  requestsByUrl.set(url, requests)
  let calls = 0
  const before = process.cpuUsage()
  const rate = await perSecond(CLIENTS, durationMs, (client) => {
    calls += 1
    return requests[request](client)
  })
  const { user, system } = process.cpuUsage(before)
  return { calls, rate, cpuUs: user + system }
}

process.on('disconnect', () => process.exit())
process.on('message', async (turn: Turn) => process.send?.(await run(turn)))
