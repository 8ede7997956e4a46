/** A worker of the failover test. Besides its work, it keeps writing under a lock with a fencing token. */
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocks, type ExclusiveLock, fence } from 'holdfast/lock'
import { LEASE_MS, noteOutside, openShop, write } from './application.ts'

const { hf, work, dice } = openShop(JSON.parse(process.argv[2] as string))
await hf.worker(work, process.argv[3] === 'short lease' ? { ttlMs: LEASE_MS } : {}).start()
noteOutside('', 'ready')

async function writeFenced(lock: ExclusiveLock): Promise<void> {
  await sleep(dice.below(100))
  await hf.transaction(async (tx) => {
    await fence(hf, tx, lock)
    await write(tx, 'lock', 'fenced', String(lock.token))
  })
}
const locks = createLocks(hf)
for (;;) {
  await locks.withLock('ledger', writeFenced, { ttlMs: LEASE_MS }).catch(() => {}) // failovers lose locks
  await sleep(300)
}
