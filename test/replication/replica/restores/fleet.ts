/**
 * Members with default options, whose processes restart, whose databases are restored, and whose clocks jump ahead together.
 * Use it only in long tests, because the quick ones share a process and its pools.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { silentLog } from 'holdfast'
import { createReplica, defineCollection } from 'holdfast/replica'
import { onTestFinished, vi } from 'vitest'
import { openHoldfast } from '#support/database/open-holdfast'
import { freshHoldfast } from '#support/fresh-holdfast'
import { keepState } from '#support/go-back'
import type { StoreKind } from '#support/stores'
import { postgresDialect } from '../../../../src/store/postgres/postgres-dialect.ts'
import { sql } from '../../../../src/store/sql/sql.ts'
import { sqliteDialect } from '../../../../src/store/sqlite/sqlite-dialect.ts'

export const DAY_MS = 86_400_000

const collections = {
  newest: defineCollection<string>({ merge: 'last-writer-wins' }),
  all: defineCollection<string>({ merge: 'multi-value' }),
}
export type Name = keyof typeof collections
export const NAMES = ['newest', 'all'] as const

export type Fleet = Awaited<ReturnType<typeof openFleet>>
export type Site = Awaited<ReturnType<Fleet['join']>>

export async function openFleet(kind: StoreKind) {
  const passTime = shiftClocks()
  const sites = new Map<string, { restart(): Promise<void>; answer(question: unknown): Promise<object> }>()
  let members: string[] = []
  /** Only the test's own calls of `pull` get an answer, so that it decides when members meet. */
  const isPulling = new AsyncLocalStorage<true>()
  const overJson = (value: unknown) => JSON.parse(JSON.stringify(value))
  const linkTo = (peer: string) => ({
    ask: async (question: unknown) =>
      isPulling.getStore()
        ? overJson(await sites.get(peer)?.answer(overJson(question)))
        : new Promise(() => {}),
  })

  async function startProcess(id: string, url: string) {
    const hf = openHoldfast(url, { log: silentLog })
    const replica = createReplica(hf, { id, members, collections })
    const peers = Object.fromEntries(
      members.filter((peer) => peer !== id).map((peer) => [peer, linkTo(peer)]),
    )
    const replication = replica.replication({ peers })
    await hf.worker([replication]).start()
    return { hf, replica, replication }
  }

  /** Deploys this list to the members in it. One that is left out keeps running with its old list. */
  async function setMembers(ids: string[]): Promise<void> {
    members = ids
    for (const id of ids) await sites.get(id)?.restart()
  }

  async function join(id: string) {
    const database = await freshHoldfast(kind, { log: silentLog })
    await database.hf.close()
    if (!members.includes(id)) await setMembers([...members, id])
    let running = await startProcess(id, database.url)
    onTestFinished(async () => {
      await running.hf.close()
      await database[Symbol.asyncDispose]()
    })
    async function whileStopped<T>(work: () => Promise<T>): Promise<T> {
      await running.hf.close()
      const result = await work()
      running = await startProcess(id, database.url)
      return result
    }
    const site = {
      id,
      url: database.url,
      get hf() {
        return running.hf
      },
      get replica() {
        return running.replica
      },
      answer: (question: unknown) => running.replica.answer(question),
      restart: () => whileStopped(async () => {}),
      /** Returns a function that restores the backup. */
      async backUp() {
        const goBack = await whileStopped(() => keepState(database.url))
        return () => whileStopped(goBack)
      },
      pull: (peer: { readonly id: string }) => isPulling.run(true, () => running.replication.pull(peer.id)),
      /** Reads a record and replaces it, or deletes it if there is no value. */
      async write(name: Name, key: string, value?: string) {
        passTime(1_000)
        const { hf, replica } = running
        const { context } = await replica.get(name, key)
        return value === undefined
          ? replica.delete(hf, name, key, { context })
          : replica.put(hf, name, key, value, { context })
      },
      async content(name: Name): Promise<Record<string, string>> {
        const { records } = await running.replica.list(name)
        return Object.fromEntries(records.map(({ key, values = [] }) => [key, values.toSorted().join()]))
      },
      loggedValues: async () =>
        (await running.replica.conflicts({ limit: 10_000 })).flatMap(({ sides }) =>
          sides.map(({ value }) => value),
        ),
      cleanUp: () => running.hf.worker([]).drain(),
    }
    sites.set(id, site)
    return site
  }

  return { join, setMembers, passTime }
}

/** `others` are listed as members too, but have not joined yet. */
export async function openOfficeAndShop(kind: StoreKind, ...others: string[]) {
  const fleet = await openFleet(kind)
  await fleet.setMembers(['office', 'shop', ...others])
  return { fleet, office: await fleet.join('office'), shop: await fleet.join('shop') }
}

/** Returns a function that moves the clocks of this process and of its databases ahead. */
function shiftClocks(): (ms: number) => void {
  let aheadMs = 0
  const { now } = Date
  const spies = [
    vi.spyOn(Date, 'now').mockImplementation(() => now() + aheadMs),
    ...[postgresDialect, sqliteDialect].map((dialect) => {
      const { nowMs } = dialect
      return vi
        .spyOn(dialect, 'nowMs', 'get')
        .mockImplementation(() => sql`(${nowMs} + ${sql.raw(String(aheadMs))})`)
    }),
  ]
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore()
  })
  return (ms) => {
    aheadMs += ms
  }
}

/** Lets two days pass, so that these members prune the deletions that they have. The first one calls the others. */
export async function pruneDeletions({ passTime }: Fleet, hub: Site, ...others: Site[]): Promise<void> {
  for (const pauseMs of [0, 2 * DAY_MS, 1_000]) {
    passTime(pauseMs)
    for (const other of [...others, ...others]) await hub.pull(other)
  }
  for (const site of [hub, ...others]) {
    await site.cleanUp()
    const { tombstones } = await site.replica.status()
    if (tombstones > 0) throw new Error(`${site.id} still has ${tombstones} tombstones`)
  }
}
