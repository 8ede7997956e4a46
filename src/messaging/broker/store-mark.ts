/**
 * Keeps two stores from sharing the position of a group.
 *
 * A store's leases decide which process reads a partition, but the broker keeps the position under the
 * group's name alone. If two stores each had a consumer with the same name, both would advance that position,
 * and each would miss the messages that the other has handled.
 *
 * A consumer therefore stores a *mark* with the position: `<store id>.<takeovers>`. `takeovers` is a counter,
 * and the position belongs to the store with the highest one. An operator transfers the position by giving
 * another store a higher number (inbox/takeover.ts), so ownership cannot flip back and forth by itself. A
 * position without a mark is new, or was written by another program. Any store may adopt it.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import type { SubscribeOptions } from './broker.ts'

export interface StoreMark {
  readonly storeId: string
  readonly takeovers: number
}

export function printMark({ storeId, takeovers }: StoreMark): string {
  return `${storeId}.${takeovers}`
}

export function parseMark(mark: string): StoreMark {
  const [storeId = '', takeovers] = mark.split('.')
  return { storeId, takeovers: Number(takeovers) || 0 }
}

/**
 * Returns the ownership mark that the subscriber must store with the group's position. `found` has the marks
 * that are already on the broker. If several have the same counter, two stores have started at once, and the
 * first in the list wins.
 * @throws GROUP_TAKEN if the position belongs to another store
 */
export function claimGroup(
  { topic, group, storeMark }: Pick<SubscribeOptions, 'topic' | 'group' | 'storeMark'>,
  found: readonly (string | undefined)[],
): string | undefined {
  const [mark] = found
    .filter((one) => one !== undefined)
    .sort((a, b) => parseMark(b).takeovers - parseMark(a).takeovers)
  if (mark === undefined || storeMark === undefined) return mark ?? storeMark
  const own = parseMark(storeMark)
  const owner = parseMark(mark)
  if (own.takeovers > owner.takeovers) return storeMark
  // Compare only the store ids, because a restore can lower the counter in this store's own mark.
  if (own.storeId === owner.storeId) return mark
  throw new HoldfastError('GROUP_TAKEN', { topic, group, mark })
}
