/** Gives starts the identity that they had in an earlier run of the same code. See primitives/idempotency/cause.ts. */
import { hashToUuid } from '../../core/text/uuid.ts'
import { seedsIn } from '../../primitives/idempotency/cause.ts'
import type { Transaction } from '../../store/store.ts'
import type { Steps } from '../../store/transaction/steps.ts'
import { incarnationOfRequest, type NewItem, WORK_RETENTION_MS } from '../rows/rows.ts'
import { insertStarts, type Started } from './insert-starts.ts'

/** Like `insertStarts`, for the starts of the application's code. */
export function* insertCaused(tx: Transaction, items: readonly NewItem[]): Steps<Started[]> {
  // A debounced start asks for a run after the latest change, so it is never a duplicate.
  const seeds = items[0]?.debounce === undefined ? yield* seedsIn(tx) : undefined
  if (seeds === undefined) return yield* insertStarts(tx, items)
  const caused = items.map((item): NewItem => {
    const seed = seeds.next(['start', item.name, item.isNamed ? item.id : [item.inputHash, item.context]])
    const incarnation = incarnationOfRequest(seed)
    if (item.isNamed) return { ...item, incarnation }
    // Only its row shows that an item was started, so it must last for as long as an operator can retry the caller.
    const retentionMs = item.retentionMs ?? (seeds.mayRepeat ? WORK_RETENTION_MS : null)
    return { ...item, id: hashToUuid(seed), incarnation, retentionMs }
  })
  const started = yield* insertStarts(tx, caused)
  const isRepeat = ({ id, isNew }: Started, i: number) => !isNew && !items[i]?.isNamed && id === caused[i]?.id
  if (seeds.mayRepeat) return started.map((one, i) => (isRepeat(one, i) ? { ...one, isRepeat: true } : one))
  // This transaction has committed before, so somebody has run it again on purpose, as by rewinding a consumer.
  const again = yield* insertStarts(
    tx,
    items.filter((_, i) => isRepeat(started[i] as Started, i)),
  )
  return started.map((one, i) => (isRepeat(one, i) ? (again.shift() as Started) : one))
}
