/** A site that replicates its records with `holdfast/replica`. */
import type { OwnTransaction } from 'holdfast'
import {
  createReplica,
  defineCollection,
  type FoundRecord,
  type PeerLink,
  pnCounter,
  type RecordVersion,
} from 'holdfast/replica'
import { type LocalSite, logOperation, type SiteParts } from './local-site.ts'
import {
  type CollectionName,
  KEYS,
  type Operation,
  type Reading,
  SITES,
  type SiteName,
} from './operations.ts'
import { brokerWithout, linkWithout, type ReplicaMechanism } from './without.ts'

interface Named {
  readonly id: string
}

const COLLECTIONS = {
  dish: defineCollection<Named>({ merge: 'last-writer-wins' }),
  cart: defineCollection<Named>({ merge: 'multi-value' }),
  likes: { merge: pnCounter },
}

const CONFIRM_MS = 1_500

export async function startHoldfastSite(
  parts: SiteParts,
  without: ReplicaMechanism | undefined,
): Promise<LocalSite> {
  const { site, hf } = parts
  const replica = createReplica(hf, { id: site, members: SITES, collections: COLLECTIONS })
  const link = (peer: SiteName): PeerLink =>
    linkWithout({ ask: (question) => parts.ask(peer, question) }, without)
  const peers = Object.fromEntries(SITES.filter((peer) => peer !== site).map((peer) => [peer, link(peer)]))
  const replication = replica.replication({
    broker: () => brokerWithout(parts.broker, without),
    ...(without === 'pulls' ? {} : { peers }),
    pullIntervalMs: 700,
    heartbeatIntervalMs: 500,
    ttlMs: 1_500,
  })
  const worker = hf.worker([replication])
  await worker.start()

  return {
    async operate(operation) {
      const change = await hf.transaction((tx) => perform(tx, operation))
      const { staleMs } = await replica.staleness()
      if (!operation.confirm || change === undefined) return { confirmed: false, staleMs }
      const confirmed = await replica.confirmed(change, { writtenBy: 2, timeoutMs: CONFIRM_MS }).then(
        () => true,
        () => false,
      )
      return { confirmed, staleMs }
    },
    async readings() {
      const readings: Reading[] = []
      for (const name of ['dish', 'cart', 'likes'] as const) {
        for (let k = 0; k < KEYS; k++) readings.push(await read(name, `${name}-${k}`))
      }
      return readings
    },
    async inConflicts() {
      const conflicts = await replica.conflicts({ limit: 100_000 })
      return conflicts.flatMap(({ sides }) =>
        sides.map(({ value }) => (value as Named | undefined)?.id ?? ''),
      )
    },
    answer: (question) => replica.answer(question),
    stop: () => worker.stop({ drainTimeoutMs: 1_000 }),
  }

  async function perform(tx: OwnTransaction, operation: Operation) {
    const { id, kind, collection: name, key, confirm } = operation
    if (name === 'likes') {
      await logOperation(tx, operation, { wrote: id, saw: [] })
      return replica.update(tx, name, key, (state, writer) => pnCounter.add(state, writer, 1), {
        confirm,
      })
    }
    const { versions, context } = await replica.get(tx, name, key)
    const saw = versions.map(nameOf)
    const options = name === 'cart' ? { confirm, context } : { confirm }
    const change =
      kind === 'delete'
        ? await replica.delete(tx, name, key, options)
        : await replica.put(tx, name, key, { id }, options)
    if (change === undefined) return undefined // nothing to delete
    await logOperation(tx, operation, { wrote: id, saw })
    return change
  }

  async function read(name: CollectionName, key: string): Promise<Reading> {
    if (name === 'likes') {
      const { value } = await replica.get(name, key)
      return {
        collection: name,
        key,
        versions: [],
        total: Number(pnCounter.total(value ?? pnCounter.empty)),
      }
    }
    const { values }: FoundRecord<Named> = await replica.get(name, key)
    return { collection: name, key, versions: values.map(({ id }) => id), total: 0 }
  }
}

function nameOf({ value, replica, count }: RecordVersion<Named>): string {
  return value?.id ?? `${replica}:${count}`
}
