// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
/**
 * Finds the write that each read saw, and the violations that no version order could explain. The cost is
 * linear.
 *
 * A read is *external* if it observes the initial state or another transaction. A write is *installed* if it
 * is the last write of its key in a committed transaction.
 *
 * Micro-operations are numbered across the whole history. Arrays such as `#lastRead` therefore need no reset
 * between transactions: an entry below the first micro-operation of the current transaction is stale.
 */
import {
  FAIL,
  INFO,
  NIL,
  NOT_RECORDED,
  OK,
  READ,
  READ_LIST,
  type TransactionHistory,
  WRITE,
} from './history.ts'

/** A marker in `source`. It means that several transactions wrote the value that was read. */
const AMBIGUOUS = -3
/** A marker in `source` for writes, unusable reads, and reads of the transaction's own writes. */
const NOTHING = -4

/** A violation that is visible without a cycle. `type` is its name in the literature or in Elle. */
export interface DirectViolation {
  readonly type: string
  readonly transactions: readonly number[]
  readonly text: string
}

export interface Reads {
  /**
   * 1 for each committed transaction. A transaction with an unknown outcome counts as committed if another
   * transaction read one of its writes.
   */
  readonly committed: Uint8Array
  readonly transactionOf: Int32Array
  /** For each micro-operation: the write that it read, or `NIL`, `AMBIGUOUS` or `NOTHING`. */
  readonly source: Int32Array
  /** 1 if the write is committed and its own transaction did not overwrite it. */
  readonly installed: Uint8Array
  /**
   * The version order of each list, taken from its longest read. Includes only the last append of
   * each committed transaction.
   */
  readonly listOrder: ReadonlyMap<number, readonly number[]> | undefined
  /**
   * Evidence that two transactions were interleaved. For example, A appends 1, B appends 2, and A appends 3.
   * The pair then consists of the appends of 1 and 2.
   */
  readonly interleaved: readonly (readonly [number, number])[]
  readonly findings: readonly DirectViolation[]
  /** The number of reads whose writer is unknown, because several transactions wrote the value. */
  readonly ambiguous: number
}

const EXAMPLES_MAX = 8
/** A marker in `writeOf`. It means that the value was written more than once. */
const MANY = -2

export function resolveReads(h: TransactionHistory): Reads {
  return new ReadResolver(h).resolve()
}

class ReadResolver {
  readonly #history: TransactionHistory
  readonly #writes: WriteIndex
  readonly #hasLists: boolean
  readonly #source: Int32Array
  readonly #committed: Uint8Array
  readonly #findings: DirectViolation[] = []
  readonly #findingCounts = new Map<string, number>()
  #ambiguous = 0
  /** The latest read and write of each key. Ignores reads of a transaction's own writes. */
  readonly #lastRead: Int32Array
  readonly #lastWrite: Int32Array
  /** For each key: the longest list that was read, or -1. */
  readonly #longestList: Int32Array
  /** For each list element: the latest read that contained it. */
  readonly #seenIn: Int32Array

  constructor(h: TransactionHistory) {
    this.#history = h
    this.#writes = indexWrites(h)
    this.#hasLists = h.listFirst.length > 1
    this.#source = new Int32Array(h.kind.length).fill(NOTHING)
    this.#committed = h.status.map((status) => (status === OK ? 1 : 0))
    this.#lastRead = new Int32Array(h.keys).fill(-1)
    this.#lastWrite = new Int32Array(h.keys).fill(-1)
    this.#longestList = new Int32Array(this.#hasLists ? h.keys : 0).fill(-1)
    this.#seenIn = new Int32Array(this.#hasLists ? h.values.size : 0).fill(-1)
  }

  resolve(): Reads {
    const h = this.#history
    const { transactionOf, isFinal } = this.#writes
    for (let op = 0; op < h.kind.length; op++) {
      const t = transactionOf[op]!
      if (h.status[t] !== OK) continue
      if (h.kind[op] === WRITE) this.#lastWrite[h.key[op]!] = op
      else if (h.kind[op] === READ) this.#readValue(t, op)
      else if (this.#hasLists) this.#readList(t, op)
    }
    const installed = new Uint8Array(h.kind.length)
    for (let op = 0; op < installed.length; op++)
      installed[op] = isFinal[op]! & this.#committed[transactionOf[op]!]!
    if (this.#hasLists) this.#checkListPrefixes()
    const lists = this.#hasLists ? this.#orderLists(installed) : undefined
    return {
      committed: this.#committed,
      transactionOf,
      source: this.#source,
      installed,
      listOrder: lists?.order,
      interleaved: lists?.interleaved ?? [],
      findings: this.#findings,
      ambiguous: this.#ambiguous,
    }
  }

  #readValue(t: number, op: number): void {
    const h = this.#history
    const value = h.value[op]!
    if (value === NOT_RECORDED) return
    const own = this.#lastWrite[h.key[op]!]!
    if (own >= h.first[t]!) {
      if (h.value[own] !== value)
        this.#report('internal', [t], `wrote ${this.#show(own)} and then read ${this.#show(op)}.`)
      return
    }
    if (value === NIL) {
      this.#setSource(t, op, NIL)
      return
    }
    const write = this.#writeSeenBy(op)
    if (write === -1) this.#report('garbage', [t], `read ${this.#show(op)}, which nobody wrote.`)
    else if (write === MANY) {
      this.#ambiguous++
      this.#source[op] = AMBIGUOUS
    } else {
      this.#observe(t, op, write, true)
      if (this.#writes.transactionOf[write] !== t) this.#setSource(t, op, write)
    }
  }

  /**
   * Finds the write that `read` saw, or returns -1. If several writes have the same value, the version number
   * decides. Returns `MANY` if the write is still ambiguous.
   */
  #writeSeenBy(read: number): number {
    const h = this.#history
    const write = this.#writes.writeOf[h.value[read]!]!
    if (write !== MANY || h.version === undefined) return write
    const exact = this.#writes.byVersion?.get(`${h.key[read]} ${h.version[read]}`)
    return exact !== undefined && h.value[exact] === h.value[read] ? exact : MANY
  }

  #readList(t: number, op: number): void {
    const h = this.#history
    const { writeOf, transactionOf, isFinal } = this.#writes
    const key = h.key[op]!
    const list = h.value[op]!
    const from = h.listFirst[list]!
    const resolved = this.#observeElements(t, op)
    // The list must end with the transaction's own appends. Earlier elements come from other transactions.
    let externalEnd = h.listFirst[list + 1]!
    for (let own = op - 1; own >= h.first[t]!; own--) {
      if (h.kind[own] !== WRITE || h.key[own] !== key) continue
      if (--externalEnd >= from && h.items[externalEnd] === h.value[own]) continue
      const text = `appended ${h.showValue(h.value[own]!)} to ${h.showKey(key)} and then read a list that does not end with its own appends.`
      this.#report('internal', [t], text)
      return
    }
    if (!resolved) return
    const longest = this.#longestList[key]!
    if (longest === -1 || listLength(h, list) > listLength(h, longest)) this.#longestList[key] = list
    const write = externalEnd === from ? NIL : writeOf[h.items[externalEnd - 1]!]!
    if (write !== NIL && transactionOf[write] === t) return // already reported as a future read
    if (write !== NIL && isFinal[write] === 0) this.#observe(t, op, write, true)
    this.#setSource(t, op, write)
  }

  /** Checks the elements of a list. Returns true if each element occurs once and has exactly one write. */
  #observeElements(t: number, op: number): boolean {
    const h = this.#history
    const key = h.key[op]!
    const list = h.value[op]!
    let resolved = true
    for (let i = h.listFirst[list]!; i < h.listFirst[list + 1]!; i++) {
      const item = h.items[i]!
      const write = this.#writes.writeOf[item]!
      const repeated = this.#seenIn[item] === op
      this.#seenIn[item] = op
      if (write < 0 || repeated) resolved = false
      // A value that was appended several times may correctly occur several times.
      if (write === MANY) this.#ambiguous++
      else if (repeated)
        this.#report('duplicate', [t], `read ${h.showValue(item)} twice in the list of ${h.showKey(key)}.`)
      else if (write === -1)
        this.#report('garbage', [t], `read ${h.showValue(item)} in ${h.showKey(key)}, which nobody wrote.`)
      else this.#observe(t, op, write, false)
    }
    return resolved
  }

  /**
   * Reports a violation if `read` is not allowed to see `write`. Set `mustBeFinal` to also report
   * intermediate values (G1b). Do not set it for elements in the middle of a list.
   */
  #observe(t: number, read: number, write: number, mustBeFinal: boolean): void {
    const h = this.#history
    const writer = this.#writes.transactionOf[write]!
    if (h.status[writer] === INFO) this.#committed[writer] = 1
    if (h.status[writer] === FAIL) {
      const text = `read ${this.#show(write)}, which ${h.showTransaction(writer)} wrote and rolled back.`
      this.#report('G1a', [writer, t], text)
    } else if (mustBeFinal && this.#writes.isFinal[write] === 0 && writer !== t) {
      const text = `read ${this.#show(write)}, an intermediate value that ${h.showTransaction(writer)} overwrote before it committed.`
      this.#report('G1b', [writer, t], text)
    }
    if (read < write && writer === t)
      this.#report('future-read', [t], `read ${this.#show(write)} before writing it.`)
  }

  /** Records that `read` saw `write`, and checks for a non-repeatable read. */
  #setSource(t: number, read: number, write: number): void {
    const h = this.#history
    const key = h.key[read]!
    const previous = this.#lastRead[key]!
    if (previous >= h.first[t]! && this.#source[previous] !== write) {
      const text =
        h.kind[read] === READ
          ? `read ${this.#show(previous)} and then ${this.#show(read)}.`
          : `read two different states of ${h.showKey(key)}.`
      this.#report('non-repeatable-read', [t], text)
    }
    this.#source[read] = write
    this.#lastRead[key] = read
  }

  /** Every list that was read must be a prefix of the longest list of its key. */
  #checkListPrefixes(): void {
    const h = this.#history
    for (let op = 0; op < h.kind.length; op++) {
      const t = this.#writes.transactionOf[op]!
      const longest = this.#longestList[h.key[op]!]!
      if (h.status[t] !== OK || h.kind[op] !== READ_LIST || longest === -1) continue
      const list = h.value[op]!
      // `list` can be longer than `longest`, because `longest` ignores lists with unknown writers.
      const length = Math.min(listLength(h, list), listLength(h, longest))
      const from = h.listFirst[list]!
      const longestFrom = h.listFirst[longest]!
      let i = 0
      while (i < length && h.items[from + i] === h.items[longestFrom + i]) i++
      if (i === length) continue
      this.#source[op] = NOTHING
      const text = `read a list of ${h.showKey(h.key[op]!)} that is not a prefix of the longest list. No order of appends explains both.`
      this.#report('incompatible-order', [t], text)
    }
  }

  /** Derives the version order of each key from its longest list. */
  #orderLists(installed: Uint8Array) {
    const h = this.#history
    const { writeOf, transactionOf, isFinal } = this.#writes
    const order = new Map<number, readonly number[]>()
    const interleaved: [number, number][] = []
    const listed = new Uint8Array(h.kind.length)
    for (const [key, list] of this.#longestList.entries()) {
      if (list === -1) continue
      const chain: number[] = []
      let previous = -1
      for (let i = h.listFirst[list]!; i < h.listFirst[list + 1]!; i++) {
        const write = writeOf[h.items[i]!]!
        if (installed[write] === 1) chain.push(write)
        this.#checkAppendOrder(write, listed)
        listed[write] = 1
        if (previous !== -1 && isFinal[previous] === 0 && transactionOf[previous] !== transactionOf[write])
          interleaved.push([previous, write])
        previous = write
      }
      order.set(key, chain)
    }
    return { order, interleaved }
  }

  /** Checks that the list has a transaction's appends in their original order. */
  #checkAppendOrder(write: number, listed: Uint8Array): void {
    const h = this.#history
    const writer = this.#writes.transactionOf[write]!
    for (let op = write - 1; op >= h.first[writer]!; op--) {
      if (h.kind[op] !== WRITE || h.key[op] !== h.key[write]) continue
      if (listed[op] === 0) {
        const text = `appended ${h.showValue(h.value[op]!)} and then ${h.showValue(h.value[write]!)} to ${h.showKey(h.key[op]!)}, but the list does not contain them in that order.`
        this.#report('incompatible-order', [writer], text)
      }
      return
    }
  }

  /** Records a violation. `text` is prefixed with the name of the last transaction. */
  #report(type: string, transactions: readonly number[], text: string): void {
    const count = this.#findingCounts.get(type) ?? 0
    if (count === EXAMPLES_MAX) return
    this.#findingCounts.set(type, count + 1)
    const subject = this.#history.showTransaction(transactions.at(-1)!)
    this.#findings.push({ type, transactions, text: `${subject} ${text}` })
  }

  #show(op: number): string {
    const h = this.#history
    return `${h.showKey(h.key[op]!)} = ${h.showValue(h.value[op]!)}`
  }
}

function listLength(h: TransactionHistory, list: number): number {
  return h.listFirst[list + 1]! - h.listFirst[list]!
}

interface WriteIndex {
  readonly transactionOf: Int32Array
  /** 1 if the write was not overwritten by its own transaction. */
  readonly isFinal: Uint8Array
  /** For each value: its write, `MANY`, or -1 if it was never written. */
  readonly writeOf: Int32Array
  readonly byVersion: ReadonlyMap<string, number> | undefined
}

function indexWrites(h: TransactionHistory): WriteIndex {
  const transactionOf = new Int32Array(h.kind.length)
  const isFinal = new Uint8Array(h.kind.length)
  const writeOf = new Int32Array(h.values.size).fill(-1)
  const lastWrite = new Int32Array(h.keys).fill(-1)
  for (let t = 0; t < h.transactions; t++) {
    for (let op = h.first[t]!; op < h.first[t + 1]!; op++) {
      transactionOf[op] = t
      if (h.kind[op] !== WRITE) continue
      const key = h.key[op]!
      if (lastWrite[key]! >= h.first[t]!) isFinal[lastWrite[key]!] = 0
      isFinal[op] = 1
      lastWrite[key] = op
      const value = h.value[op]!
      const other = writeOf[value]!
      if (other === -1) writeOf[value] = op
      // If several writes have this value, prefer a write that was not rolled back.
      else if (other !== MANY && h.status[t] !== FAIL)
        writeOf[value] = h.status[transactionOf[other]!] === FAIL ? op : MANY
    }
  }
  const byVersion = writeOf.includes(MANY) ? writesByVersion(h, writeOf, transactionOf) : undefined
  return { transactionOf, isFinal, writeOf, byVersion }
}

/** Indexes the writes of repeated values by key and version number. */
function writesByVersion(
  h: TransactionHistory,
  writer: Int32Array,
  transactionOf: Int32Array,
): Map<string, number> {
  const found = new Map<string, number>()
  for (let op = 0; op < h.kind.length; op++) {
    if (h.kind[op] !== WRITE || writer[h.value[op]!] !== MANY) continue
    const version = h.version?.[op]
    if (version === undefined || Number.isNaN(version) || h.status[transactionOf[op]!] === FAIL) continue
    found.set(`${h.key[op]} ${version}`, op)
  }
  return found
}
