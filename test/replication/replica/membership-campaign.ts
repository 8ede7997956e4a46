/**
 * Runs random writes and deletions on members that exchange them only directly, while members join, get lost
 * and prune. The model ignores these events, because a complete exchange must always deliver every write that
 * either side knows.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import type { StoreAt } from '#support/store-at'
import { freshStore } from '#support/stores'
import { createCleanup } from '../../../src/admin/cleanup.ts'
import { seededRandom } from '../../../src/api/testing/index.ts'
import { consoleLog } from '../../../src/core/diagnostics/log.ts'
import { exchange } from '../../../src/replication/replica/exchange.ts'
import { identify, storeSettings } from '../../../src/replication/replica/members.ts'
import { PRUNE_MARGIN_MS } from '../../../src/replication/replica/prune.ts'
import { resolveReplicaOptions } from '../../../src/replication/replica/replica-options.ts'
import { expectedReading, Model, type Op } from './model.ts'
import { COLLECTIONS, replace, type Site, siteOf } from './world.ts'

const KEYS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']

export async function runMembershipCampaign({ seed, operations }: { seed: number; operations: number }) {
  const random = seededRandom(seed)
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T
  const model = new Model()
  const findings: string[] = []
  const counts = { confirmedDeletions: 0, joined: 0, lost: 0, pruned: 0 }
  const stores = new Map<string, StoreAt>()
  let sites: Site[] = []
  const optionsOf = ({ id }: Site) =>
    resolveReplicaOptions({ id, members: [...stores.keys()], collections: COLLECTIONS }, consoleLog)

  /** Deploys the current list of members everywhere. */
  async function deploy(): Promise<void> {
    sites = [...stores].map(([id, opened]) => siteOf(id, opened, [...stores.keys()]))
    // No messages are in flight, so a tombstone can go as soon as all members have pulled it.
    for (const site of sites)
      await site.store.transaction(async (tx) => {
        await identify(tx, optionsOf(site))
        await storeSettings(tx, optionsOf(site), {
          usesBroker: false,
          maxAgeMs: -PRUNE_MARGIN_MS,
          maxSilenceMs: 30_000,
        })
      })
  }
  async function join(): Promise<void> {
    stores.set(`m${++counts.joined}`, await freshStore('sqlite'))
    await deploy()
  }
  async function lose(site: Site): Promise<void> {
    stores.delete(site.id)
    await site[Symbol.asyncDispose]()
    counts.lost++
    await deploy()
  }

  async function pullFrom(peer: Site, site: Site): Promise<void> {
    await sleep(2) // the stores' clocks count milliseconds
    const given = { store: site.store, options: optionsOf(site), peer: peer.id, link: peer.link }
    await exchange({
      ...given,
      timeoutMs: 120_000,
      async publishChange() {},
      signal: new AbortController().signal,
      onLostWrites() {},
    })
    for (const key of KEYS) {
      model.deliver(site.id, key, model.known(peer.id, key))
      model.deliver(peer.id, key, model.known(site.id, key))
      for (const { id, replica } of [site, peer]) {
        const read = (await replica.get('cart', key)).values.flat().sort().join(' ')
        const wanted = expectedReading('cart', model.siblings(id, key), model.known(id, key))
        if (read !== wanted) findings.push(`${id} read "${read}" from ${key}, expected "${wanted}"`)
      }
    }
  }

  async function write(site: Site, other: Site, id: string): Promise<void> {
    const [key, deleted] = [pick(KEYS), random() < 0.5]
    const { replica } = site
    const change = await replace(site, 'cart', key, deleted ? undefined : [id])
    if (change === undefined) return
    const op: Op = { id, site: site.id, record: key, deleted, stamp: '', amount: 0 }
    model.write(op, new Set(model.known(site.id, key)))
    if (!deleted || random() < 0.7) return
    const confirmed = replica.confirmed(change, { writtenBy: 2, timeoutMs: 120_000 })
    let isConfirmed = false
    void confirmed.then(() => (isConfirmed = true))
    while (!isConfirmed) await pullFrom(site, other)
    counts.confirmedDeletions++
    for (const member of await confirmed)
      if (!model.known(member, key).has(op)) findings.push(`${member} confirmed ${id} without having it`)
    if (sites.length > 2 && random() < 0.3) await lose(site)
  }

  try {
    while (stores.size < 3) await join()
    for (let i = 0; i < operations && findings.length === 0; i++) {
      const site = pick(sites)
      const other = pick(sites.filter((one) => one !== site))
      const choice = random()
      if (choice < 0.35) await write(site, other, `${site.id}-${i}`)
      else if (choice < 0.8) await pullFrom(other, site)
      else if (choice < 0.96) {
        counts.pruned += (await site.replica.status()).tombstones
        await createCleanup(site.store).run()
        counts.pruned -= (await site.replica.status()).tombstones
      } else if (sites.length < 4) await join()
      else await lose(site)
    }
    return { findings, counts: { ...counts, joined: counts.joined - 3 } }
  } finally {
    for (const site of sites) await site[Symbol.asyncDispose]()
  }
}
