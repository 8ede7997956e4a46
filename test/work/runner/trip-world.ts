/** The databases of trip.ts, with workers in this process and in child processes. */

import { silentLog, sql, type WorkDefinition } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { startFixture } from '#support/process'
import type { StoreKind } from '#support/stores'
import type { ProcessSettings } from './step-process.ts'
import { openTrips, type TripSettings } from './trip.ts'

const PROCESS = new URL('./step-process.ts', import.meta.url)

interface Line {
  readonly ready?: boolean
  readonly lost?: string
  readonly code?: string
}

export async function freshTrips(kind: StoreKind, given: Omit<TripSettings, 'own' | 'other'> = {}) {
  const [own, other] = await Promise.all([freshHoldfast(kind), freshHoldfast(kind)])
  for (const database of [own, other])
    await database.query('create table effects (saga text not null, what text not null)')
  const settings = { ...given, own: own.url, other: other.url }
  const trips = openTrips(settings, silentLog)
  const effectsIn = async ({ query }: FreshHoldfast, id: string) =>
    (await query<{ what: string }>(sql`select what from effects where saga = ${id}`))
      .map(({ what }) => what)
      .sort()
  return {
    ...trips,
    admin: createAdmin(trips.hf),
    /** Returns the sorted effects of a saga in its own database, and in the other one. */
    effectsOf: async (id: string) => [await effectsIn(own, id), await effectsIn(other, id)] as const,
    launch: (options: ProcessSettings = {}) =>
      startFixture<Line>(PROCESS, { args: [JSON.stringify({ ...settings, ...options })] }),
    startWorker: (...definitions: WorkDefinition[]) =>
      trips.hf.worker(definitions, { ttlMs: 5_000, pollIntervalMs: 20, parkDelayMs: 0 }).start(),
    async [Symbol.asyncDispose]() {
      await trips.close()
      for (const database of [own, other]) await database[Symbol.asyncDispose]()
    },
  }
}
