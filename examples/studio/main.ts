/**
 * `npm run example -- studio`. The environment variable PORT selects the port.
 *
 * Unlike the other examples, this one runs from the sources, because it uses private modules to cause its failures.
 */
import { startExample } from './example.ts'

console.log('Starting the food-delivery services and simulating outages…')
const { url, orders, storeUrl } = await startExample(Number(process.env.PORT ?? 0))
console.log(`
The studio is at ${url}/

Customers are asking about these orders. Find out why each one is waiting,
and resolve it:

  ${orders.stuckAfterPivot[0]}
  ${orders.withoutCourier[0]}
  ${orders.retrying[0]}

The outages behind the first two orders have ended. The third one continues.
The shop also has background jobs. Some run, some wait, and some have failed.

The store is ${storeUrl}.
Ctrl-C deletes it.

Read next: examples/studio/busy-jobs.ts`)
