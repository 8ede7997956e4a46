import type { Member } from './world.ts'

/** One write or deletion that the test has made. */
export interface Op {
  readonly id: string
  readonly site: Member
  readonly record: string
  readonly deleted: boolean
  /** The encoded stamp of the change message. Encoded stamps can be compared as strings. */
  readonly stamp: string
  readonly amount: number
}

/** A set of writes to one record: the writes that a site has seen, or the writes in a message. */
export type Known = ReadonlySet<Op>

/**
 * A reference model that uses only sets of writes, without vectors, dots or merges. A site knows the writes
 * that it has made or received. A write replaces all writes that its writer had seen. The siblings at a site
 * are the known writes that no other known write has replaced.
 */
export class Model {
  readonly #known = new Map<string, Set<Op>>()
  readonly #replaced = new Map<Op, Known>()

  known(site: Member, record: string): Known {
    return this.#of(site, record)
  }

  /** `seen` contains the writes of the record that the writer had seen. */
  write(op: Op, seen: Known): void {
    this.#replaced.set(op, seen)
    this.#of(op.site, op.record).add(op)
  }

  deliver(site: Member, record: string, known: Known): void {
    for (const op of known) this.#of(site, record).add(op)
  }

  /** Returns the writes at a site that have not been replaced, including deletions. */
  siblings(site: Member, record: string): Op[] {
    const known = [...this.#of(site, record)]
    const gone = new Set(known.flatMap((op) => [...(this.#replaced.get(op) ?? [])]))
    return known.filter((op) => !gone.has(op))
  }

  #of(site: Member, record: string): Set<Op> {
    const key = `${site}/${record}`
    const found = this.#known.get(key) ?? new Set()
    this.#known.set(key, found)
    return found
  }
}

export type Policy = 'customer' | 'cart' | 'stock' | 'note'

/** Returns the expected value of a record, as a string for comparison. */
export function expectedReading(policy: Policy, siblings: readonly Op[], known: Known): string {
  if (policy === 'stock') return String([...known].reduce((sum, op) => sum + op.amount, 0))
  const kept = siblings.filter((op) => !op.deleted)
  if (policy === 'customer') {
    const [last] = siblings.toSorted((a, b) => (a.stamp < b.stamp ? 1 : -1))
    return last === undefined || last.deleted ? '' : last.id
  }
  return kept
    .map((op) => op.id)
    .sort()
    .join(' ')
}
