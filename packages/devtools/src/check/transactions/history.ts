import { IntVector, NumberVector } from './int-vector.ts'
import { type Datum, PairTable, Tokens } from './intern.ts'

/** The status of a transaction: committed (`OK`), not committed (`FAIL`) or unknown (`INFO`). */
export const OK = 0
export const FAIL = 1
export const INFO = 2
export const STATUS_NAMES = ['ok', 'fail', 'info'] as const

/** Kinds of micro-operations. `READ` reads one value, `READ_LIST` a list. An append is a `WRITE`. */
export const READ = 0
export const WRITE = 1
export const READ_LIST = 2

/** Special values of a read: the initial state, and a result that was not recorded. */
export const NIL = -1
export const NOT_RECORDED = -2

/**
 * Selects the definition of the isolation levels.
 * - `adya`: levels forbid dependency cycles. Session order is checked only for `causal` and the strong and
 *   strict levels. Jepsen's tools use this definition.
 * - `axiomatic`: the axioms of Biswas and Enea. Session order is checked for read committed and all stronger
 *   levels. Checkers of session histories use this definition.
 */
export type Definition = 'adya' | 'axiomatic'

/**
 * A history stored in columns. Transactions are numbered from 0, in ascending order within each session. The
 * micro-operations of transaction t are at indices `first[t]` to `first[t + 1] - 1` of `kind`, `key` and
 * `value`.
 */
export interface TransactionHistory {
  readonly transactions: number
  readonly definition: Definition
  readonly status: Uint8Array
  /** For each transaction: the index of its session, which is also called a client or process. */
  readonly session: Int32Array
  readonly sessions: number
  /** Real-time positions of the invocation and the response, or -1 if they were not recorded. */
  readonly invokedAt: Int32Array
  readonly completedAt: Int32Array
  readonly first: Int32Array
  readonly kind: Uint8Array
  readonly key: Int32Array
  /**
   * The value of each operation, as an id in `values`. A read can also have `NIL` or `NOT_RECORDED`. A
   * `READ_LIST` has an index into `listFirst` instead.
   */
  readonly value: Int32Array
  /** The database's version number for each micro-operation, or NaN. Undefined if none was recorded. */
  readonly version: Float64Array | undefined
  readonly keys: number
  readonly values: PairTable
  /** The value ids of list i are at indices `listFirst[i]` to `listFirst[i + 1] - 1` of `items`. */
  readonly listFirst: Int32Array
  readonly items: Int32Array
  showKey(key: number): string
  showValue(value: number): string
  showSession(session: number): string
  /** Returns the name of a transaction for messages, such as `line 12` or `operation 7`. */
  showTransaction(transaction: number): string
}

const KEYS_DIRECT = 2 ** 23
const SESSIONS_DIRECT = 1024

export interface BegunTransaction {
  readonly session: Datum
  readonly status: number
  readonly invokedAt?: number
  readonly completedAt?: number
  /** The line number or index of the transaction in the input. It is shown in messages. */
  readonly at: number
}

/** Builds a `TransactionHistory`, one transaction after the other. */
export class TransactionHistoryBuilder {
  readonly #tokens = new Tokens()
  readonly #keyOf = new Map<number, number>()
  /** Replaces `#keyOf` for small integer keys, because an array is faster than a map. */
  #keyDirect = new Int32Array(1024).fill(-1)
  readonly #keyTokens = new NumberVector()
  readonly #sessionOf = new Map<number, number>()
  readonly #sessionDirect = new Int32Array(SESSIONS_DIRECT).fill(-1)
  readonly #sessionTokens = new NumberVector()
  readonly #values = new PairTable()
  readonly #status = new IntVector()
  readonly #session = new IntVector()
  readonly #invokedAt = new IntVector()
  readonly #completedAt = new IntVector()
  readonly #at = new IntVector()
  readonly #first = new IntVector()
  readonly #kind = new IntVector()
  readonly #key = new IntVector()
  readonly #value = new IntVector()
  #version: NumberVector | undefined
  readonly #listFirst = new IntVector()
  readonly #items = new IntVector()

  begin({ session, status, invokedAt = -1, completedAt = -1, at }: BegunTransaction): void {
    this.#first.push(this.#kind.length)
    this.#session.push(this.#sessionNumber(this.#tokens.of(session)))
    this.#status.push(status)
    this.#invokedAt.push(invokedAt)
    this.#completedAt.push(completedAt)
    this.#at.push(at)
  }

  /** Adds a read of one value. `null` is the initial state, and `undefined` is an unrecorded result. */
  read(key: Datum, value: Datum | null | undefined, version?: number): void {
    const k = this.#keyNumber(this.#tokens.of(key))
    if (value === undefined) this.#op(READ, k, NOT_RECORDED, version)
    else this.#op(READ, k, value === null ? NIL : this.#number(k, value), version)
  }

  write(key: Datum, value: Datum, version?: number): void {
    const k = this.#keyNumber(this.#tokens.of(key))
    this.#op(WRITE, k, this.#number(k, value), version)
  }

  readList(key: Datum, items: readonly Datum[]): void {
    const k = this.#keyNumber(this.#tokens.of(key))
    this.#listFirst.push(this.#items.length)
    for (const item of items) this.#items.push(this.#number(k, item))
    this.#op(READ_LIST, k, this.#listFirst.length - 1)
  }

  #sessionNumber(token: number): number {
    const known = token < SESSIONS_DIRECT ? this.#sessionDirect[token] : this.#sessionOf.get(token)
    if (known !== undefined && known !== -1) return known
    const number = this.#sessionTokens.length
    if (token < SESSIONS_DIRECT) this.#sessionDirect[token] = number
    else this.#sessionOf.set(token, number)
    this.#sessionTokens.push(token)
    return number
  }

  #keyNumber(token: number): number {
    if (token < KEYS_DIRECT && token % 2 === 0) {
      if (token / 2 >= this.#keyDirect.length) {
        const grown = new Int32Array(Math.max(token, 2048)).fill(-1)
        grown.set(this.#keyDirect)
        this.#keyDirect = grown
      }
      const known = this.#keyDirect[token / 2] as number
      if (known !== -1) return known
      this.#keyDirect[token / 2] = this.#keyTokens.length
      this.#keyTokens.push(token)
      return this.#keyTokens.length - 1
    }
    let number = this.#keyOf.get(token)
    if (number === undefined) {
      number = this.#keyTokens.length
      this.#keyOf.set(token, number)
      this.#keyTokens.push(token)
    }
    return number
  }

  #op(kind: number, key: number, value: number, version?: number): void {
    if (version !== undefined && this.#version === undefined) {
      this.#version = new NumberVector()
      for (let i = 0; i < this.#kind.length; i++) this.#version.push(Number.NaN)
    }
    this.#kind.push(kind)
    this.#key.push(key)
    this.#value.push(value)
    this.#version?.push(version ?? Number.NaN)
  }

  /** `unit` is the word before a transaction's position in messages, such as `line` or `operation`. */
  finish(options: { definition: Definition; unit: string }): TransactionHistory {
    this.#first.push(this.#kind.length)
    this.#listFirst.push(this.#items.length)
    const tokens = this.#tokens
    const keyTokens = this.#keyTokens
    const sessionTokens = this.#sessionTokens
    const values = this.#values
    const at = this.#at
    return {
      transactions: this.#status.length,
      definition: options.definition,
      status: Uint8Array.from(this.#status.view()),
      session: this.#session.view(),
      sessions: sessionTokens.length,
      invokedAt: this.#invokedAt.view(),
      completedAt: this.#completedAt.view(),
      first: this.#first.view(),
      kind: Uint8Array.from(this.#kind.view()),
      key: this.#key.view(),
      value: this.#value.view(),
      version: this.#version?.view(),
      keys: keyTokens.length,
      values,
      listFirst: this.#listFirst.view(),
      items: this.#items.view(),
      showKey: (key) => tokens.show(keyTokens.at(key)),
      showValue: (value) => (value < 0 ? 'nil' : tokens.show(values.token(value))),
      showSession: (session) => tokens.show(sessionTokens.at(session)),
      showTransaction: (transaction) => `${options.unit} ${at.at(transaction)}`,
    }
  }

  #number(key: number, value: Datum): number {
    return this.#values.add(key, this.#tokens.of(value))
  }
}
