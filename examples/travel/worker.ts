/** Runs sagas until SIGTERM. If the second argument is `hotel`, the process crashes after booking a hotel. */
import { sagaRunner } from 'holdfast/legacy'
import { openStores } from './stores.ts'
import { bookTrip } from './trip.ts'

const [folder = '.', killAt] = process.argv.slice(2)
const stores = await openStores(folder)
const die = (): void => {
  if (killAt === 'hotel') process.kill(process.pid, 'SIGKILL')
}
const runner = sagaRunner(stores.trips, { sagas: [bookTrip(stores, die)], ttlMs: 2_000 })
process.once('SIGTERM', async () => {
  await runner.stop()
  await stores.close()
  process.exit(0)
})
