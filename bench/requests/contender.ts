/** Runs the turns of one system, until the benchmark disconnects. */
import { openPool } from '../lib/server.ts'
import { byHand, type Case, CLIENTS, type Requests, withHoldfast } from './cases.ts'
import { LIBRARIES, type LibraryName } from './libraries.ts'

/** A turn ends when it has reached both its duration and its number of calls. */
export interface Turn {
  readonly request: Case
  readonly url: string
  readonly durationMs: number
  readonly minCalls: number
}

export interface TurnResult {
  readonly calls: number
  readonly elapsedMs: number
  readonly cpuUs: number
}

const CONNECTIONS = 10

const [code, libraryName] = process.argv.slice(2) as ['holdfast' | 'by hand', LibraryName]
const requestsByUrl = new Map<string, Requests>()

async function open(url: string): Promise<Requests> {
  const library = LIBRARIES[libraryName](openPool(url, CONNECTIONS))
  if (code === 'by hand') return byHand(library)
  const hf = library.connect()
  await hf.migrate()
  return withHoldfast(library, hf)
}

async function run({ request, url, durationMs, minCalls }: Turn): Promise<TurnResult> {
  const requests = requestsByUrl.get(url) ?? (await open(url))
  requestsByUrl.set(url, requests)
  let calls = 0
  const before = process.cpuUsage()
  const beganAtMs = performance.now()
  const elapsedMs = () => performance.now() - beganAtMs
  async function runClient(client: number): Promise<void> {
    while (calls < minCalls || elapsedMs() < durationMs) {
      calls += 1
      await requests[request](client)
    }
  }
  await Promise.all(Array.from({ length: CLIENTS }, (_, client) => runClient(client)))
  const { user, system } = process.cpuUsage(before)
  return { calls, elapsedMs: elapsedMs(), cpuUs: user + system }
}

process.on('disconnect', () => process.exit())
process.on('message', async (turn: Turn) => process.send?.(await run(turn)))
