import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import type { Store } from '../../store/store.ts'
import { readStoreNow, recordPeerTimes } from './members.ts'
import { isTooOld, mergeIncoming } from './merge-incoming.ts'
import { decodeState } from './message.ts'
import { readPage, readRecent, receivePage } from './pages.ts'
import { decodeQuestion, type PeerAnswer, type PeerRequest, pack, unpack } from './peer-link.ts'
import { readProgress, recordExchange } from './progress.ts'
import type { LocalReplica } from './replica.ts'
import { type BucketSum, childrenOf, readDigests, readSums, readTotal, topBuckets } from './sums/buckets.ts'

type Question<Kind> = Extract<PeerRequest, { ask: Kind }>

/**
 * Handles one request of a peer (see peer-link.ts). The request and the response are JSON values.
 * @throws PAYLOAD_INVALID if the request is malformed
 * @throws CONFIG_INVALID unless the sender is another member of the same set
 */
export async function servePeer(replica: LocalReplica, json: unknown): Promise<object> {
  const { id, set, members, log } = replica.options
  const question = await decodeQuestion(json)
  const { from } = question
  checkArguments(
    'replica.answer',
    (question.set === set && from !== id) ||
      `replica "${id}" of set "${set}" received a request from replica "${from}" ` +
        `of set "${question.set}"; peers must have the same set and different ids`,
    members.includes(from) || `"${from}" is not a member; add it to the members option of replica "${id}"`,
  )
  try {
    await replica.claimStore()
    return { replica: id, ...(await answer(replica, question)) }
  } catch (error) {
    // Log the cause here, because the peer only learns the error's code.
    log.warn('could not respond to a request from a peer', { replica: id, peer: from, error })
    throw error
  }
}

async function answer(replica: LocalReplica, question: PeerRequest): Promise<PeerAnswer<PeerRequest['ask']>> {
  const { store } = replica
  switch (question.ask) {
    case 'sums':
      return compareTotals(replica, question)
    case 'split':
      return { sums: packSums(await readSums(store, question.buckets.flatMap(childrenOf))) }
    case 'states':
      return compareDigests(store, question)
    case 'push': {
      const { from: peer, states, atMs } = question
      if (await isTooOld(store, { atMs })) return { refused: states.length }
      const { refused, isOutdated, unclear } = await receivePage(replica, { peer, states })
      if (unclear.length > 0)
        replica.options.log.warn('cannot accept the old records of a peer', {
          peer,
          error: new HoldfastError('REPLICA_TOO_OLD', { replica: peer, records: unclear }),
        })
      return { refused, hasOldBackup: isOutdated, unclear: [...unclear] }
    }
    case 'done': {
      const { from: peer, atMs, hasPulled, hasPushed, progress } = question
      await recordExchange(store, replica.options, {
        peer,
        atMs,
        hasTheirs: hasPushed,
        hasOurs: hasPulled,
        progress,
      })
      return {}
    }
    case 'merge': {
      const [collection, key, state] = question.record
      const incoming = {
        record: { collection, key },
        state: decodeState(state),
        sent: { atMs: question.atMs },
      }
      const { kind } = await store.transaction((tx) => mergeIncoming(replica, tx, incoming))
      return { isStored: kind !== 'too-old' }
    }
  }
}

async function compareTotals(
  { store, options }: LocalReplica,
  { from, total }: Question<'sums'>,
): Promise<PeerAnswer<'sums'>> {
  // The checksums are read last, so that they cover every write that `atMs` and `progress` claim.
  const atMs = await readStoreNow(store)
  const progress = await readProgress(store, options)
  if ((await readTotal(store)) === total) return { atMs, progress, sums: null, recent: [] }
  await recordPeerTimes(store, [{ replica: from, isHeard: true }])
  const sums = packSums(await readSums(store, topBuckets()))
  return { atMs, progress, sums, recent: await readRecent(store, from) }
}

async function compareDigests(store: Store, question: Question<'states'>): Promise<PeerAnswer<'states'>> {
  const buckets = question.buckets.map(([bucket, digests]) => [bucket, unpack('digests', digests)] as const)
  const page = await readPage(store, question.from, { ...question, buckets })
  const finished = buckets.slice(0, page.answered).filter(([, digests]) => digests.length > 0)
  const theirs = finished.flatMap(([, digests]) => digests)
  const compared = finished.map(([bucket]) => bucket)
  const ours = new Set((await readDigests(store, compared)).flat())
  return {
    ...page,
    lacking: pack(
      'digests',
      theirs.filter((digest) => !ours.has(digest)),
    ),
  }
}

function packSums(sums: readonly BucketSum[]): string {
  return pack(
    'sums',
    sums.map(({ sum }) => sum),
  )
}
