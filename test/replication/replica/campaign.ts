import { startReplication } from '#support/on-store'
import { seededRandom } from '../../../src/api/testing/index.ts'
import { pnCounter } from '../../../src/replication/crdt/index.ts'
import { expectedReading, type Known, Model, type Op, type Policy } from './model.ts'
import { Network } from './network.ts'
import { MEMBERS, type Member, type Site } from './world.ts'

export interface CampaignOptions {
  readonly seed: number
  readonly operations: number
  readonly lose?: number
  /** Replaces `site.receive`, so that a test can check that the model detects a broken merge. */
  readonly receive?: (site: Site, payload: unknown) => Promise<unknown>
}

export interface CampaignReport {
  readonly findings: readonly string[]
  readonly writes: number
  readonly conflicts: number
  readonly delivered: number
}

interface Sent {
  readonly payload: unknown
  readonly record: string
  readonly known: Known
}

type Row = Record<string, unknown>

const POLICIES: readonly Policy[] = ['customer', 'cart', 'stock', 'note']
const KEYS = 8
/** A run stops early after it has found this many differences from the model. */
const FINDINGS_MAX = 5

/**
 * Runs random writes, deletions and stale writes at three sites, over an unreliable network with partitions.
 * Compares the records with the model after each write, after some deliveries, and at the end.
 */
export async function runCampaign(sites: readonly Site[], options: CampaignOptions): Promise<CampaignReport> {
  return new Campaign(sites, options).run()
}

class Campaign {
  readonly #sites: ReadonlyMap<Member, Site>
  readonly #options: CampaignOptions
  readonly #random: () => number
  readonly #network: Network<Sent>
  readonly #model = new Model()
  readonly #findings: string[] = []
  /** The contexts that clients have kept, each with the writes that the client had seen. */
  readonly #held = new Map<string, { context: string; seen: Known }>()
  #delivered = 0
  #writes = 0

  constructor(sites: readonly Site[], options: CampaignOptions) {
    this.#sites = new Map(sites.map((site) => [site.id, site]))
    this.#options = options
    this.#random = seededRandom(options.seed)
    this.#network = new Network({
      random: this.#random,
      duplicate: 0.15,
      lose: options.lose ?? 0,
      delayMax: 60,
    })
  }

  async run(): Promise<CampaignReport> {
    for (let i = 0; i < this.#options.operations && this.#findings.length < FINDINGS_MAX; i++) {
      if (i % 250 === 0) this.#repartition()
      await this.#operate(i)
      for (const arrival of this.#network.step()) await this.#arrive(arrival)
    }
    this.#network.heal()
    for (let rest = this.#network.rest(); rest.length > 0; rest = this.#network.rest()) {
      for (const arrival of rest) await this.#arrive(arrival)
    }
    if ((this.#options.lose ?? 0) === 0) await this.#checkEnd('after all messages', withoutLosingValues)
    await this.#catchUp()
    await this.#checkEnd('after the pulls', (row) => row)
    const [first] = this.#sites.values()
    return {
      findings: this.#findings,
      writes: this.#writes,
      conflicts: (await first?.replica.status())?.conflicts ?? 0,
      delivered: this.#delivered,
    }
  }

  /** Randomly isolates one site, isolates all sites, cuts one link, or leaves the network intact. */
  #repartition(): void {
    this.#network.heal()
    const kind = Math.floor(this.#random() * 4)
    const [a, b, c] = MEMBERS
    if (kind === 0) {
      this.#network.cut(a, b)
      this.#network.cut(a, c)
    } else if (kind === 1) {
      for (const [x, y] of [
        [a, b],
        [b, c],
        [a, c],
      ] as const)
        this.#network.cut(x, y)
    } else if (kind === 2) this.#network.cut(b, c)
  }

  async #operate(i: number): Promise<void> {
    const site = this.#sites.get(this.#pick(MEMBERS)) as Site
    const policy = this.#pick(POLICIES)
    const key = `k${Math.floor(this.#random() * KEYS)}`
    const record = `${policy}/${key}`
    const deletes = policy !== 'stock' && this.#random() < 0.15
    const amount = policy === 'stock' ? 1 + Math.floor(this.#random() * 5) : 0
    const known: Known = new Set(this.#model.known(site.id, record))
    const held = this.#held.get(`${site.id}/${record}`)
    const stale = policy === 'cart' && held !== undefined && this.#random() < 0.3 ? held : undefined
    const id = `${site.id}-${i}`
    const change = await this.#write(site, {
      policy,
      key,
      id,
      deletes,
      amount,
      context: stale?.context,
    }).catch((error: { code?: string }) => {
      const isDeleted = this.#model.siblings(site.id, record).every((op) => op.deleted)
      if (error.code === 'REPLICA_STALE_CONTEXT' && stale !== undefined && isDeleted) return
      // Reaching `maxSiblings` is expected. Any other error fails the test.
      if (error.code !== 'REPLICA_SIBLINGS') throw error
    })
    const [payload] = (await site.sent()) as [{ at: string } | undefined]
    // Under `last-writer-wins`, the deletion of an absent record is sent too, although it returns no change.
    if (payload === undefined) return
    this.#writes++
    const op: Op = { id, site: site.id, record, deleted: deletes, stamp: payload.at, amount }
    this.#model.write(op, stale?.seen ?? known)
    const after: Known = new Set(this.#model.known(site.id, record))
    // Some clients keep the returned context and reuse it when it may be stale.
    if (this.#random() < 0.3 && change !== undefined) {
      const { context } = change
      const seen = stale === undefined ? after : new Set([...stale.seen, op])
      this.#held.set(`${site.id}/${record}`, { context, seen })
    }
    for (const to of MEMBERS)
      if (to !== site.id) this.#network.send(site.id, to, { payload, record, known: after })
    await this.#check(site, record)
  }

  #write(
    { store, replica }: Site,
    op: {
      policy: Policy
      key: string
      id: string
      deletes: boolean
      amount: number
      context: string | undefined
    },
  ) {
    const { policy, key, id, deletes, amount, context } = op
    return store.transaction(async (tx) => {
      const current = async () => (await replica.get(tx, policy, key)).context
      const seen = policy === 'cart' ? (context ?? (await current())) : undefined
      const options = { context: policy === 'note' ? await current() : seen }
      if (deletes && policy !== 'stock') return replica.delete(tx, policy, key, options)
      switch (policy) {
        case 'customer':
          return replica.put(tx, policy, key, { name: id }, options)
        case 'cart':
          return replica.put(tx, policy, key, [id], options)
        case 'note':
          return replica.put(tx, policy, key, id, options)
        case 'stock':
          return replica.update(tx, policy, key, (state, writer) => pnCounter.add(state, writer, amount))
      }
    })
  }

  async #arrive({ to, message }: { to: Member; message: Sent }): Promise<void> {
    const site = this.#sites.get(to) as Site
    await (this.#options.receive ?? ((at, payload) => at.receive(payload)))(site, message.payload)
    this.#delivered++
    this.#model.deliver(to, message.record, message.known)
    if (this.#random() < 0.2) await this.#check(site, message.record)
  }

  /** Every site pulls from every other site. A second round passes on the writes from the first round. */
  async #catchUp(): Promise<void> {
    for (let round = 1; round <= 2; round++) {
      for (const site of this.#sites.values()) {
        const peers = Object.fromEntries(
          [...this.#sites.values()].filter((peer) => peer !== site).map((peer) => [peer.id, peer.link]),
        )
        await using running = startReplication(site.replica, { peers })
        for (const peer of Object.keys(peers)) await running.pull(peer)
      }
    }
    for (const policy of POLICIES) {
      for (let k = 0; k < KEYS; k++) {
        const record = `${policy}/k${k}`
        for (const to of MEMBERS) {
          for (const from of MEMBERS) this.#model.deliver(to, record, this.#model.known(from, record))
        }
      }
    }
  }

  async #check(site: Site, record: string): Promise<void> {
    const [policy, key] = record.split('/') as [Policy, string]
    const reads = await reading(site, policy, key)
    const wanted = expectedReading(
      policy,
      this.#model.siblings(site.id, record),
      this.#model.known(site.id, record),
    )
    if (reads !== wanted)
      this.#findings.push(`${site.id} read "${reads}" from ${record}, expected "${wanted}"`)
  }

  async #checkEnd(when: string, compared: (row: Row) => Row): Promise<void> {
    const dumps = new Map<Member, string>()
    for (const site of this.#sites.values()) {
      for (const policy of POLICIES) for (let k = 0; k < KEYS; k++) await this.#check(site, `${policy}/k${k}`)
      const rows = await site.store.read(
        'select collection, record_key, vector, siblings, dead from holdfast_replica_record order by collection, record_key',
      )
      dumps.set(site.id, JSON.stringify(rows.map((row) => compared({ ...row, dead: Number(row.dead) }))))
    }
    if (new Set(dumps.values()).size > 1) this.#findings.push(`the stores have different records ${when}`)
  }

  #pick<T>(from: readonly T[]): T {
    return from[Math.floor(this.#random() * from.length)] as T
  }
}

/**
 * Removes the values that have lost under `last-writer-wins`, because members may differ in them. A member
 * drops a value when a deletion wins over it, but keeps it if an even later write arrived before that
 * deletion. Reads return the same either way, and the next pull removes the difference.
 */
function withoutLosingValues(row: Row): Row {
  if (row.collection !== 'customer') return row
  const siblings: [writer: string, count: number, version: { at: string; deleted?: true }][] = JSON.parse(
    String(row.siblings),
  )
  const hasLost = (at: string) => siblings.some(([, , other]) => other.at > at)
  return { ...row, siblings: siblings.filter(([, , { at, deleted }]) => deleted || !hasLost(at)) }
}

async function reading({ replica }: Site, policy: Policy, key: string): Promise<string> {
  switch (policy) {
    case 'stock':
      return String(pnCounter.total((await replica.get(policy, key)).value ?? pnCounter.empty))
    case 'customer':
      return (await replica.get(policy, key)).value?.name ?? ''
    case 'cart':
      return (await replica.get(policy, key)).values.flat().sort().join(' ')
    case 'note':
      return ((await replica.get(policy, key)).value ?? '').split(' then ').sort().join(' ')
  }
}
