/** A member that pulls from the office until it is killed. */

import { holdfast } from 'holdfast'
import { createReplica, httpPeer } from 'holdfast/replica'

const [store, url] = process.argv.slice(2) as [string, string]
const hf = holdfast(store)
const replica = createReplica(hf, {
  id: 'shop',
  members: ['office', 'shop'],
  collections: { order: { merge: 'last-writer-wins' } },
})
await hf.worker([replica.replication({ peers: { office: httpPeer({ url }) } })]).start()
