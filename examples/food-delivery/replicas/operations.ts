/** The workload of the replicas flow, and the records that its audit reads. */
import { chance } from '../shared/random.ts'

export const SITES = ['berlin', 'oslo', 'paris'] as const
export type SiteName = (typeof SITES)[number]

/** In `dish`, the last writer wins. `cart` keeps all concurrent versions. `likes` is a counter. */
export type CollectionName = 'dish' | 'cart' | 'likes'

export interface Operation {
  readonly id: string
  readonly kind: 'write' | 'delete' | 'count'
  readonly collection: CollectionName
  readonly key: string
  /** Whether the operation waits until two sites have stored the change. */
  readonly confirm: boolean
}

/**
 * An entry in a site's operation log. It is written in the operation's transaction, so the log contains
 * exactly the committed operations, even if a response is lost.
 */
export interface Entry {
  readonly id: string
  readonly site: SiteName
  readonly collection: CollectionName
  readonly key: string
  readonly kind: Operation['kind']
  /** The id of the version that the operation wrote. */
  readonly wrote: string
  /** The ids of the versions that the operation read and replaced. */
  readonly saw: readonly string[]
}

/** The state of a record at one site. */
export interface Reading {
  readonly collection: CollectionName
  readonly key: string
  /** The ids of the visible versions. Empty for a counter, which uses `total`. */
  readonly versions: readonly string[]
  readonly total: number
}

export const KEYS = 10

export function planOperations(count: number, seed: number): Operation[] {
  return Array.from({ length: count }, (_, i) => {
    const pick = (what: string): number => chance(seed, what, i)
    const collection: CollectionName =
      pick('collection') < 0.4 ? 'dish' : pick('collection') < 0.8 ? 'cart' : 'likes'
    const kind = collection === 'likes' ? 'count' : pick('delete') < 0.12 ? 'delete' : 'write'
    return {
      id: `op-${String(i).padStart(5, '0')}`,
      kind,
      collection,
      key: `${collection}-${Math.floor(pick('key') * KEYS)}`,
      confirm: pick('confirm') < 0.1,
    }
  })
}
