/**
 * The textbook saga: a trip needs a flight, a hotel and a car from three services with separate databases.
 * Either all three are booked, or none is. `npm run example -- travel` starts a worker process, kills it
 * during a booking, starts a second worker, and prints the final bookings.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { bookingsOf, openDatabases } from './databases.ts'
import { bookTrip } from './trip.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-travel-'))
const databases = await openDatabases(folder)
const trip = bookTrip(databases)
const worker = (killAt = ''): ChildProcess =>
  spawn(
    process.execPath,
    [
      ...process.execArgv,
      fileURLToPath(new URL(`./worker${import.meta.url.slice(-3)}`, import.meta.url)),
      folder,
      killAt,
    ],
    {
      stdio: 'inherit',
    },
  )

console.log('three trips: to Lisbon, to Oslo (whose cars are sold out), and to Rome')
const handles = await Promise.all(
  ['Lisbon', 'Oslo', 'Rome'].map((to) => trip.start(databases.trips, { to }, { id: `trip-to-${to}` })),
)
const first = worker('hotel')
await new Promise((resolve) => first.once('exit', resolve))
console.log('the worker was killed right after it booked a hotel; a second worker takes over')
const second = worker()
for (const handle of handles) {
  const outcome = await handle.result().then(
    (booked) => `booked ${JSON.stringify(booked)}`,
    (error: Error) => error.message,
  )
  console.log(`${handle.id}: ${outcome}`)
}
second.kill('SIGTERM')
await new Promise((resolve) => second.once('exit', resolve))
let wrong = 0
for (const { id } of handles) {
  const bookings = await bookingsOf(databases, id)
  console.log(`${id}: ${bookings.length === 0 ? 'nothing is booked' : bookings.join(', ')}`)
  if (bookings.length !== 0 && bookings.length !== 3) wrong += 1
}
await databases.close()
rmSync(folder, { recursive: true, force: true })
console.log(
  wrong === 0
    ? 'every trip is either fully booked or fully cancelled'
    : `${wrong} trips are only partly booked`,
)
process.exit(wrong === 0 ? 0 : 1)
