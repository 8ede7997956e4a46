/** Two candidates compete on etcd, and the first one writes after its term. lock-engines.e2e.test.ts runs this. */
import { once } from 'node:events'
import { Etcd3 } from 'etcd3'
import { holdfast } from 'holdfast'
import { etcdLocks } from 'holdfast/etcd'
import { createLocks, defineLeader, fence } from 'holdfast/lock'

const etcd = new Etcd3({ hosts: process.env.ETCD_URL })
const hf = holdfast('sqlite:election.db')
await hf.migrate()

async function write(name, term) {
  try {
    await hf.transaction((tx) => fence(hf, tx, term))
    console.log(`${name} writes`)
  } catch (error) {
    console.log(`${name} is refused: ${error.code}`)
  }
}

function campaign(name) {
  const locks = createLocks(hf, { engine: etcdLocks(etcd), owner: name })
  let onElected
  const elected = new Promise((resolve) => (onElected = resolve))
  const importer = defineLeader(
    hf,
    'importer',
    async (term) => {
      const ended = once(term.signal, 'abort')
      console.log(`${name} leads`)
      await write(name, term)
      onElected(term)
      await ended
    },
    { locks },
  )
  const worker = hf.worker([importer])
  return { worker, elected, started: worker.start() }
}

const ada = campaign('ada')
const oldTerm = await ada.elected
const bob = campaign('bob')
await bob.started // bob waits, because ada leads

await ada.worker.stop() // after a crash, etcd would wait 10 s for ada's lease
await bob.elected
await write('ada', oldTerm) // as if ada had been paused, and still believed that it leads

await hf.close()
etcd.close()
