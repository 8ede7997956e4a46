/** The private state behind `createShards`: the stores of this process, and the keys that it has checked. */
import { createHash, randomUUID } from 'node:crypto'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isList, show } from '../../core/validation/arguments.ts'
import type { Store } from '../../store/store.ts'
import type { Holdfast } from '../holdfast.ts'
import { type Internals, internalsOf, type WorkDefinition } from '../internals.ts'
import { Directory, ownFact, readFact } from './directory.ts'

export type ShardKey = string | number | bigint
export type AnyStore = Pick<Holdfast<never>, 'worker' | 'migrate' | 'close'> &
  Parameters<typeof internalsOf>[1]

export interface Layout {
  readonly stores: Readonly<Record<string, AnyStore>>
  readonly home: string
  storeOf(key: string): unknown
}

/** Finds the stores. A layout that needs no I/O is known at once. */
export interface LayoutSource {
  readonly known?: Layout
  find(isMigrating: boolean): Promise<Layout>
  /** Counts the shards of a store's rows, and those that are on another node than the store. */
  locality?(name: string): Promise<{ readonly shards: number; readonly remote: number }>
  close?(): Promise<void>
}

export interface Member {
  readonly name: string
  readonly hf: AnyStore
  readonly internals: Internals
  /** The result of `define`, with `name` and `hf`. */
  readonly shard: { readonly work: readonly WorkDefinition[] }
}

const MAX_REMEMBERED_KEYS = 100_000

export class StoreSet {
  readonly source: LayoutSource
  readonly members = new Map<string, Member>()
  /** Each resolves when it has stopped the work of the members that are gone. */
  readonly onChanged = new Set<() => Promise<void>>()
  readonly closers = new Set<() => Promise<void>>()
  readonly #define: (hf: never, name: string) => Member['shard']
  readonly #directory = new Directory(() => this.inOrder().map(({ internals }) => internals.store))
  readonly #verified = new Map<string, Promise<string>>()
  readonly #keys = new Map<string, Promise<Member>>()
  readonly #found = new Map<string, Promise<Layout>>()
  #layout: Layout | undefined

  constructor(source: LayoutSource, define: (hf: never, name: string) => Member['shard']) {
    this.source = source
    this.#define = define
    if (source.known) this.#adopt(source.known)
  }

  async open(isMigrating = false): Promise<Layout> {
    const find = async () => this.#adopt(await this.source.find(isMigrating))
    return this.#layout ?? remember(this.#found, String(isMigrating), find)
  }

  /** Returns the home store first, and then the others by name. */
  inOrder(): Member[] {
    const rank = ({ name }: Member): string => (name === this.#layout?.home ? '' : name)
    return [...this.members.values()].sort((a, b) => (rank(a) < rank(b) ? -1 : 1))
  }

  async stores(): Promise<ReadonlyMap<string, Store>> {
    await this.open()
    return new Map(this.inOrder().map(({ name, internals }) => [name, internals.store]))
  }

  /** Runs `define` for a store, without adding it. */
  prepare(subject: string, name: string, hf: AnyStore, { stores, home }: Layout): Member {
    const internals = internalsOf(subject, hf)
    checkArguments(
      subject,
      (typeof name === 'string' && /^[\w-]{1,63}$/.test(name)) ||
        `the name of a store must have 1 to 63 letters, digits, - or _, got ${show(name)}`,
      !this.members.has(name) || `the store "${name}" exists already`,
      [...this.members.values()].every((other) => other.hf !== hf) || `"${name}" needs its own holdfast(db)`,
    )
    internals.home = internalsOf(subject, stores[home] as AnyStore)
    const defined = this.#define(hf as never, name)
    checkArguments(subject, isList('the field work of the definitions', defined?.work))
    return { name, hf, internals, shard: { ...defined, name, hf } as Member['shard'] }
  }

  async add(member: Member): Promise<void> {
    this.members.set(member.name, member)
    await this.#changed()
  }

  /** Drops what this process remembers of a removed store. The member stays if its database takes over the name. */
  async forget(name: string, keepsMember: boolean): Promise<void> {
    if (!keepsMember) this.members.delete(name)
    this.#verified.delete(name)
    this.#keys.clear()
    await this.#changed()
  }

  named(subject: string, name: unknown): Member {
    const member = this.members.get(name as string)
    checkArguments(subject, member !== undefined || `this process has no store ${show(name)}`)
    return member as Member
  }

  /**
   * Checks that the database is the one that the stores know under this name. Returns the id that all of them share.
   * @throws SHARD_MISMATCH
   */
  verify({ name, internals: { store } }: Member): Promise<string> {
    return remember(this.#verified, name, async () => {
      const { home } = await this.open()
      const id = await ownFact(store, 'id', randomUUID())
      expectFact('the home store', await this.#directory.agree(store, 'home', home), home)
      const known = await this.#directory.find(`store ${name}`)
      if (known === undefined || known === id)
        expectFact('the name of this database', await ownFact(store, 'name', name), name)
      expectFact(
        `the id of the store "${name}"`,
        known ?? (await this.#directory.agree(store, `store ${name}`, id)),
        id,
      )
      return this.#directory.agree(store, 'system', randomUUID())
    })
  }

  /** Like `verify`, but writes nothing. @throws SHARD_MISMATCH */
  async inspect(name: string): Promise<void> {
    const { home } = await this.open()
    const { store } = this.named('inspect', name).internals
    expectFact('the name of this database', (await readFact(store, 'name')) ?? name, name)
    expectFact('the home store', (await this.#directory.find('home')) ?? home, home)
    const known = await this.#directory.find(`store ${name}`)
    if (known !== undefined)
      expectFact(`the id of the store "${name}"`, known, (await readFact(store, 'id')) ?? 'none')
  }

  /** Returns the store of a key, and records it. @throws SHARD_MISMATCH */
  ownerOf(key: string): Promise<Member> {
    return remember(this.#keys, key, async () => {
      const member = await this.#mapped(key)
      await this.verify(member)
      const recorded = await this.#directory.agree(member.internals.store, subjectOf(key), member.name)
      expectFact('the store of this key', recorded, member.name)
      return member
    })
  }

  /** Like `ownerOf`, but writes nothing, and does not wait for a store that is down. */
  peek(key: string): Promise<Member> {
    // A key cannot contain NUL.
    return remember(this.#keys, `\0${key}`, async () => {
      const member = await this.#mapped(key)
      expectFact(
        'the store of this key',
        (await this.#directory.find(subjectOf(key))) ?? member.name,
        member.name,
      )
      return member
    })
  }

  async close(): Promise<void> {
    await Promise.all([...this.closers].map((close) => close()))
    await Promise.allSettled(this.#found.values())
    // The home store closes last, because it has the locks of the others.
    const [home, ...others] = this.inOrder()
    await Promise.all(others.map(({ hf }) => hf.close()))
    await home?.hf.close()
    await this.source.close?.()
  }

  async #changed(): Promise<void> {
    await Promise.all([...this.onChanged].map((follow) => follow()))
  }

  async #mapped(key: string): Promise<Member> {
    return this.named('the result of storeOf', await (await this.open()).storeOf(key))
  }

  #adopt(layout: Layout): Layout {
    if (this.#layout !== undefined) return this.#layout
    this.members.clear()
    for (const [name, hf] of Object.entries(layout.stores))
      this.members.set(name, this.prepare('createShards', name, hf, layout))
    this.#layout = layout
    return layout
  }
}

function expectFact(subject: string, recorded: string, given: string): void {
  if (recorded !== given) throw new HoldfastError('SHARD_MISMATCH', { subject, recorded, given })
}

/** A witness belongs to another tenant, and must not learn the key. */
function subjectOf(key: string): string {
  return createHash('sha256').update(key).digest('base64url').slice(0, 22)
}

/** Shares a running or successful call, and forgets one that fails. */
function remember<T>(cache: Map<string, Promise<T>>, key: string, find: () => Promise<T>): Promise<T> {
  const known = cache.get(key)
  if (known !== undefined) return known
  if (cache.size >= MAX_REMEMBERED_KEYS) cache.delete(cache.keys().next().value as string)
  const found = find()
  cache.set(key, found)
  found.catch(() => cache.delete(key))
  return found
}
