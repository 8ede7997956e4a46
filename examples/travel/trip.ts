import { HoldfastError, type SagaContext, sql } from 'holdfast'
import type { Database, Databases } from './databases.ts'

export interface Trip {
  readonly to: string
}

export interface Booked {
  readonly flight: string
  readonly hotel: string
  readonly car: string
}

/** Books with one service. The booking and its compensation each commit at most once, even after retries. */
function book(s: SagaContext, name: string, service: Database, what: string): Promise<string> {
  return s.transaction(
    name,
    async (tx) => {
      if (what.startsWith('car') && what.endsWith('Oslo'))
        throw new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
      await tx.execute(sql`insert into bookings (trip, what) values (${s.sagaId}, ${what})`)
      return what
    },
    { on: service, compensate: (tx) => tx.execute(sql`delete from bookings where trip = ${s.sagaId}`) },
  )
}

/** Books a flight, then a hotel and a car concurrently. If a booking fails, the others are cancelled. */
export function bookTrip({ trips, flights, hotels, cars }: Databases, onHotel = (): void => {}) {
  return trips.saga('book-trip', async (s, { to }: Trip): Promise<Booked> => {
    const flight = await book(s, 'flight', flights, `flight to ${to}`)
    const { hotel, car } = await s.all('there', {
      hotel: async (b) => {
        const hotel = await book(b, 'hotel', hotels, `room in ${to}`)
        onHotel()
        return hotel
      },
      car: (b) => book(b, 'car', cars, `car in ${to}`),
    })
    return { flight, hotel, car }
  })
}
