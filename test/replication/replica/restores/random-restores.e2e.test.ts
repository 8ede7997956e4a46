/**
 * Three members and a late joiner write and delete at random, while they are cut off, restarted, removed and restored, and
 * days pass. A model tracks which writes each database knows of, so it can tell which have survived the restores.
 */
import { isHoldfastError } from 'holdfast'
import { expect, it } from 'vitest'
import { casesOf, SEED } from '#support/random/cases'
import { seededRandom } from '../../../../src/api/testing/index.ts'
import { DAY_MS, type Fleet, NAMES, type Name, openFleet, type Site } from './fleet.ts'

const STEPS = 200
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f']

interface Write {
  readonly name: Name
  readonly key: string
  /** Unique, or undefined for a deletion. */
  readonly value: string | undefined
  /** The values that the writer's database had. */
  readonly replaced: readonly unknown[]
}

interface Member {
  readonly site: Site
  known: Set<Write>
  /** The values that can be read here, and those that could be since the last restore, but no longer can. */
  readable: Set<string>
  gone: Set<string>
  readonly backups: { restore(): Promise<void>; known: Set<Write> }[]
}

class Run {
  readonly members: Member[] = []
  readonly writes: Write[] = []
  readonly logged = new Set<unknown>()
  readonly counts = { pruned: 0, restored: 0 }
  readonly #fleet: Fleet
  readonly #random: () => number
  #cutOff: Member | undefined
  #removed: Member | undefined

  constructor(fleet: Fleet, seed: number) {
    this.#fleet = fleet
    this.#random = seededRandom(seed)
  }

  #pick<T>(from: readonly T[]): T {
    return from[Math.floor(this.#random() * from.length)] as T
  }

  async join(id: string): Promise<void> {
    const site = await this.#fleet.join(id)
    const member = {
      site,
      known: new Set<Write>(),
      readable: new Set<string>(),
      gone: new Set<string>(),
      backups: [],
    }
    this.members.push(member)
    await this.#backUp(member)
  }

  async step(): Promise<void> {
    const listed = this.members.filter((one) => one !== this.#removed)
    const online = listed.filter((one) => one !== this.#cutOff)
    const member = this.#pick(listed)
    const choice = this.#random()
    if (choice < 0.42) await this.#write(member, this.#pick(NAMES), this.#pick(KEYS), choice < 0.2)
    else if (choice < 0.62) await this.#exchange(this.#pick(online), this.#pick(online))
    else if (choice < 0.67) await member.site.restart()
    else if (choice < 0.75) await this.#backUp(member)
    else if (choice < 0.82) await this.#restore(member)
    else if (choice < 0.88) this.#cutOff = this.#cutOff === undefined ? member : undefined
    else if (choice < 0.91) await this.#remove(this.#removed === undefined ? member : undefined)
    else {
      this.#fleet.passTime(this.#pick([1, 2, 5]) * DAY_MS)
      await this.#exchangeAll(online)
      for (const { site } of online.filter(() => this.#random() < 0.8)) {
        const { tombstones } = await site.replica.status()
        await site.cleanUp()
        this.counts.pruned += tombstones - (await site.replica.status()).tombstones
      }
    }
  }

  async heal(): Promise<void> {
    await this.#remove(undefined)
    await this.#exchangeAll(this.members)
  }

  async #remove(member: Member | undefined): Promise<void> {
    this.#removed = member
    await this.#fleet.setMembers(this.members.filter((one) => one !== member).map(({ site }) => site.id))
  }

  async #backUp({ site, backups, known }: Member): Promise<void> {
    backups.push({ restore: await site.backUp(), known: new Set(known) })
  }

  async #restore(member: Member): Promise<void> {
    const { restore, known } = this.#pick(member.backups)
    await restore()
    Object.assign(member, { known: new Set(known), readable: new Set(), gone: new Set() })
    this.counts.restored++
    await this.#observe(member)
  }

  async #write(member: Member, name: Name, key: string, isDeletion: boolean): Promise<void> {
    const { versions } = await member.site.replica.get(name, key)
    const value = isDeletion ? undefined : `${name}/${key}/${member.site.id}/${this.writes.length}`
    await member.site.write(name, key, value)
    const write = { name, key, value, replaced: versions.map((version) => version.value) }
    this.writes.push(write)
    member.known.add(write)
    await this.#observe(member)
  }

  async #exchangeAll(members: readonly Member[]): Promise<void> {
    const hub = this.#pick(members)
    for (const other of [...members, ...members]) await this.#exchange(other, hub)
  }

  /** Repeats the exchange until nothing changes. Refused records are written again or deleted, as the error says. */
  async #exchange(caller: Member, peer: Member): Promise<void> {
    if (caller === peer) return
    for (let isSettled = false, attempt = 0; !isSettled; attempt++) {
      expect(attempt, 'exchanges until both sides agree').toBeLessThan(8)
      this.#fleet.passTime(1_000)
      try {
        const { merged, sent } = await caller.site.pull(peer.site)
        isSettled =
          merged === 0 && (sent === 0 || (await contentOf(caller)) === (await contentOf(peer))) && attempt > 0
      } catch (error) {
        if (!isHoldfastError(error, 'REPLICA_TOO_OLD')) throw error
        const old = error.details.replica === caller.site.id ? caller : peer
        for (const { collection, key } of error.details.records)
          await this.#write(old, collection as Name, key, this.#random() < 0.5)
      }
      for (const member of [caller, peer]) await this.#observe(member)
    }
    caller.known = caller.known.union(peer.known)
    peer.known = new Set(caller.known)
  }

  async #observe(member: Member): Promise<void> {
    const readable = new Set((await contentOf(member)).split(',').filter(Boolean))
    expect([...readable.intersection(member.gone)], `values that have returned at ${member.site.id}`).toEqual(
      [],
    )
    member.gone = member.gone.union(member.readable.difference(readable))
    member.readable = readable
    for (const value of await member.site.loggedValues()) this.logged.add(value)
  }
}

async function contentOf({ site }: Member): Promise<string> {
  return Object.values(await site.content('newest'))
    .concat(Object.values(await site.content('all')))
    .join()
}

const RUNS = casesOf(process.env.HOLDFAST_TEST_SHORT ? 1 : 4)

it.for(Array.from({ length: RUNS }, (_, n) => (SEED % 1_000_000) * 1_000 + n))(
  'members converge, bring no deleted record back, and log each write that loses, with seed %i',
  async (seed) => {
    const run = new Run(await openFleet('sqlite'), seed)
    for (const id of ['east', 'north', 'west']) await run.join(id)
    for (let step = 0; step < STEPS; step++) {
      if (step === STEPS / 2) await run.join('late')
      await run.step()
    }
    await run.heal()

    const { known, readable } = run.members[0] as Member
    for (const member of run.members) expect(member.readable).toEqual(readable)
    const survivors = run.writes.filter((write) => known.has(write))
    const replaced = new Set(survivors.flatMap((write) => write.replaced))
    const lastWrites = new Map(
      survivors.filter(({ name }) => name === 'newest').map(({ key, value }) => [key, value]),
    )
    const hasLost = ({ name, key, value }: Write) => name === 'newest' && lastWrites.get(key) !== value
    const values = survivors.filter(({ value }) => value !== undefined)
    const isReadable = ({ value }: Write) => readable.has(value as string)
    expect(values.filter((one) => isReadable(one) && (replaced.has(one.value) || hasLost(one)))).toEqual([])
    expect(
      values.filter((one) => !isReadable(one) && !replaced.has(one.value) && !run.logged.has(one.value)),
    ).toEqual([])
    expect(run.counts.restored + run.counts.pruned).toBeGreaterThan(0)
  },
)
