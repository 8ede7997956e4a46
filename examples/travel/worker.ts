/** Runs sagas until SIGTERM. If the second argument is `hotel`, the process crashes after booking a hotel. */
import { openDatabases } from './databases.ts'
import { bookTrip } from './trip.ts'

const [folder = '.', killAt] = process.argv.slice(2)
const databases = await openDatabases(folder)
const die = (): void => {
  if (killAt === 'hotel') process.kill(process.pid, 'SIGKILL')
}
process.once('SIGTERM', async () => {
  await databases.close()
  process.exit(0)
})
await databases.trips.worker([bookTrip(databases, die)], { ttlMs: 2_000 }).start()
