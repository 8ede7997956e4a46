import { join } from 'node:path'
import { type Holdfast, holdfast, type OwnTransaction, sql } from 'holdfast'

export type Database = Holdfast<OwnTransaction>

/** `trips` holds the saga journal. The other databases belong to the three booking services. */
export interface Databases {
  readonly trips: Database
  readonly flights: Database
  readonly hotels: Database
  readonly cars: Database
  close(): Promise<void>
}

export async function openDatabases(folder: string): Promise<Databases> {
  const open = async (name: string): Promise<Database> => {
    const hf = holdfast(`sqlite:${join(folder, `${name}.db`)}`)
    await hf.migrate()
    await hf.transaction((tx) =>
      tx.execute('create table if not exists bookings (trip text primary key, what text not null)'),
    )
    return hf
  }
  const all = {
    trips: await open('trips'),
    flights: await open('flights'),
    hotels: await open('hotels'),
    cars: await open('cars'),
  }
  return {
    ...all,
    async close() {
      for (const hf of Object.values(all)) await hf.close()
    },
  }
}

/** Reads the bookings of a trip directly from the databases of the three services. */
export async function bookingsOf({ flights, hotels, cars }: Databases, trip: string): Promise<string[]> {
  const found: string[] = []
  for (const hf of [flights, hotels, cars]) {
    const rows = await hf.transaction((tx) =>
      tx.query<{ what: string }>(sql`select what from bookings where trip = ${trip}`),
    )
    found.push(...rows.map((row) => row.what))
  }
  return found
}
