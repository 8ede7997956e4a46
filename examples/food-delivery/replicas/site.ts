/** The process of one site. It receives its configuration, operations and network faults over IPC. */
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { databaseBroker } from 'holdfast'
import { faultyBroker } from 'holdfast/testing'
import { runAsChild } from '../process/program.ts'
import { FAULT_LEVELS, type FaultLevel } from '../shared/faults.ts'
import { openHoldfast } from '../shared/open-holdfast.ts'
import type { SiteDump } from './audit.ts'
import { gate } from './gate.ts'
import { startHoldfastSite } from './holdfast-site.ts'
import { dump, ENTRY_TABLE, type OperationResult, type SiteParts } from './local-site.ts'
import { startNaiveSite } from './naive-site.ts'
import type { Operation, SiteName } from './operations.ts'
import type { ReplicaMechanism } from './without.ts'

export interface SiteConfig {
  readonly site: SiteName
  readonly mode: 'naive' | 'holdfast'
  readonly without: ReplicaMechanism | undefined
  readonly storePath: string
  readonly queuePath: string
  /** The port. Pass 0 on the first start to get a free port. A restarted site reuses that port. */
  readonly port: number
  readonly faults: FaultLevel
  readonly seed: number
}

export type SiteCommand =
  | { readonly kind: 'peers'; readonly ports: Readonly<Record<string, number>> }
  | { readonly kind: 'network'; readonly cut: boolean }
  | { readonly kind: 'operation'; readonly operation: Operation }
  | { readonly kind: 'dump'; readonly number: number }

export type FromSite =
  | { readonly kind: 'ready'; readonly port: number }
  | { readonly kind: 'answer'; readonly id: string; readonly done?: OperationResult; readonly error?: string }
  | { readonly kind: 'dumped'; readonly number: number; readonly dump?: SiteDump }

/** The fraction of messages that the broker loses. Only a pull from a peer can recover their changes. */
const LOSE = { none: 0, default: 0.02, heavy: 0.06 } as const

runAsChild<SiteConfig, SiteCommand, FromSite>(async (siteConfig, parent) => {
  const { site, mode, without, faults, seed, ...config } = siteConfig
  let ports: Readonly<Record<string, number>> = {}
  parent.onCommand((command) => {
    if (command.kind === 'peers') ports = command.ports
  })
  const hf = await openHoldfast({ kind: 'sqlite', path: config.storePath })
  const queue = await openHoldfast({ kind: 'sqlite', path: config.queuePath })
  await hf.transaction((tx) => tx.execute(ENTRY_TABLE))
  const { duplicate, delay, maxDelayMs, reorder } = FAULT_LEVELS[faults]
  const network = gate(
    faultyBroker(databaseBroker(queue, { partitions: 2, maxPollIntervalMs: 30, source: site }), {
      duplicate,
      delay,
      maxDelayMs: maxDelayMs * 3,
      reorder,
      reorderWithin: 'all',
      lose: LOSE[faults],
      seed,
    }),
  )
  const parts: SiteParts = {
    site,
    hf,
    broker: network.broker,
    async ask(peer, question) {
      if (network.isCut) throw new Error('the site is disconnected')
      const url = `http://127.0.0.1:${ports[peer] ?? 1}/`
      const response = await fetch(url, {
        method: 'POST',
        body: JSON.stringify(question),
        signal: AbortSignal.timeout(3_000),
      })
      if (!response.ok) throw new Error(`${peer} responded with status ${response.status}`)
      return response.json()
    },
  }
  const local = mode === 'naive' ? await startNaiveSite(parts) : await startHoldfastSite(parts, without)
  const server = createServer(async (request, response) => {
    try {
      if (network.isCut) throw new Error('the site is disconnected')
      const answer = await local.answer(JSON.parse(await textOf(request)))
      if (network.isCut) throw new Error('the site is disconnected')
      response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(answer))
    } catch {
      response.writeHead(503).end()
    }
  })
  await new Promise<void>((resolve) => server.listen(config.port, '127.0.0.1', resolve))

  parent.onCommand((command) => {
    if (command.kind === 'network') command.cut ? network.cut() : network.heal()
    if (command.kind === 'operation') void operate(command.operation)
    if (command.kind === 'dump') {
      dump(site, hf, local).then(
        (found) => parent.send({ kind: 'dumped', number: command.number, dump: found }),
        () => parent.send({ kind: 'dumped', number: command.number }),
      )
    }
  })
  parent.send({ kind: 'ready', port: (server.address() as AddressInfo).port })

  async function operate(operation: Operation): Promise<void> {
    try {
      parent.send({ kind: 'answer', id: operation.id, done: await local.operate(operation) })
    } catch (error) {
      parent.send({ kind: 'answer', id: operation.id, error: (error as Error).message })
    }
  }

  return async () => {
    server.close()
    await local.stop()
    await network.broker.close()
    await Promise.all([hf.close(), queue.close()])
  }
})

async function textOf(request: IncomingMessage): Promise<string> {
  let text = ''
  for await (const chunk of request.setEncoding('utf8')) text += chunk
  return text
}
