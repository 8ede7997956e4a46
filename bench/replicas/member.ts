/** One member of the benchmark, in a process of its own. It runs the commands of bench.ts. */

import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

export type Command =
  | { readonly run: 'write'; readonly keys: readonly number[]; readonly edition: number }
  | { readonly run: 'pull'; readonly url: string }
  | { readonly run: 'count'; readonly edition: number }
  | { readonly run: 'usage' }

interface Member {
  readonly serve: RequestListener
  write(keys: readonly number[], edition: number): Promise<unknown>
  pull(url: string): Promise<unknown>
  /** Returns the number of records of this edition. */
  count(edition: number): Promise<number>
}

const require = createRequire(import.meta.url)
const [system, id, folder] = process.argv.slice(2) as [string, string, string]
const keyOf = (n: number) => `order-${n}`
const orderOf = (n: number, edition: number) => ({
  edition,
  customer: `customer-${(n * 7_919) % 10_007}`,
  dishes: ['soup', 'bread', 'tea'].slice(n % 3),
  cents: (n * 31) % 5_000,
})

async function openHoldfast(): Promise<Member> {
  const { holdfast, silentLog } = await import('holdfast')
  const { createReplica, defineCollection, handlePeerRequest, httpPeer } = await import('holdfast/replica')
  const hf = holdfast(`sqlite:${folder}/${id}.db`, { log: silentLog })
  await hf.migrate()
  const collections = { order: defineCollection<{ edition: number }>({ merge: 'last-writer-wins' }) }
  const replica = createReplica(hf, { id, members: ['source', 'target'], collections })
  // As for PouchDB, only the target calls.
  if (id === 'source') await hf.worker([replica.replication()]).start()
  let replication: ReturnType<typeof replica.replication> | undefined
  return {
    async serve(request, response) {
      const { status, body } = await handlePeerRequest(replica, await text(request))
      response.writeHead(status, { 'content-type': 'application/json' }).end(body)
    },
    write: (keys, edition) =>
      hf.transaction(async (tx) => {
        for (const n of keys) await replica.put(tx, 'order', keyOf(n), orderOf(n, edition))
      }),
    async pull(url) {
      if (replication !== undefined) return replication.pull('source')
      replication = replica.replication({ peers: { source: httpPeer({ url }) }, pullIntervalMs: 86_400_000 })
      await hf.worker([replication]).start()
      while (replication.stats().pulls === 0) await sleep(5)
      return undefined
    },
    async count(edition) {
      let count = 0
      for (let after: string | undefined = ''; after !== undefined;) {
        const page: Awaited<ReturnType<typeof replica.list<'order'>>> = await replica.list('order', {
          after,
          limit: 1_000,
        })
        count += page.records.filter(({ value }) => value?.edition === edition).length
        after = page.next
      }
      return count
    },
  }
}

function openPouch(): Member {
  const PouchDB = require('pouchdb-node')
  const OnDisk = PouchDB.defaults({ prefix: `${folder}/` })
  const db = new OnDisk(id)
  const options = system === 'PouchDB' ? {} : { batch_size: 2_000 }
  return {
    serve: id === 'source' ? require('express-pouchdb')(OnDisk, { mode: 'minimumForPouchDB' }) : () => {},
    async write(keys, edition) {
      const { rows } = await db.allDocs({ keys: keys.map(keyOf) })
      await db.bulkDocs(
        keys.map((n, i) => ({ _id: keyOf(n), _rev: rows[i].value?.rev, ...orderOf(n, edition) })),
      )
    },
    pull: (url) => db.replicate.from(new PouchDB(`${url}source`, { skip_setup: true }), options),
    async count(edition) {
      const { rows } = await db.allDocs({ include_docs: true })
      return rows.filter((row: { doc: { edition: number } }) => row.doc.edition === edition).length
    },
  }
}

const member = system === 'Holdfast' ? await openHoldfast() : openPouch()
const sockets: { bytesRead: number; bytesWritten: number }[] = []
let requests = 0
const server = createServer({ keepAliveTimeout: 600_000 }, (request, response) => {
  requests++
  // Compression is up to the server in front of either system, so both run without it.
  request.headers['accept-encoding'] = 'identity'
  member.serve(request, response)
})
server.on('connection', (socket) => sockets.push(socket)).listen(0, '127.0.0.1')
await once(server, 'listening')

function readUsage() {
  const { userCPUTime, systemCPUTime, maxRSS } = process.resourceUsage()
  const bytes = sockets.reduce((sum, socket) => sum + socket.bytesRead + socket.bytesWritten, 0)
  return { requests, bytes, cpuMs: (userCPUTime + systemCPUTime) / 1_000, peakMb: maxRSS / 1_024 }
}
export type Usage = ReturnType<typeof readUsage>

process.on('disconnect', () => process.exit())
process.on('message', async (command: Command) => {
  if (command.run === 'write') await member.write(command.keys, command.edition)
  if (command.run === 'pull') await member.pull(command.url)
  process.send?.(command.run === 'count' ? await member.count(command.edition) : readUsage())
})
process.send?.(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`)
