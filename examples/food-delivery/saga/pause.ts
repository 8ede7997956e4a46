import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Parent } from '../process/program.ts'
import type { ServiceCommand, ServiceMessage } from '../service.ts'
import type { DatabaseAddress } from '../shared/database.ts'
import { chance } from '../shared/random.ts'

const ORDERS_PER_PAUSE = 250

/**
 * Selects the orders during which a process must pause, from the first half of the workload. Even a short run
 * then contains a stale write that only the epoch check can reject.
 */
export function ordersToPauseIn(keys: readonly string[], seed: number): string[] {
  const early = Math.ceil(keys.length / 2)
  const picked = Array.from({ length: Math.ceil(keys.length / ORDERS_PER_PAUSE) }, (_, i) => {
    return keys[Math.floor(early * chance(seed, 'pause in', i))]
  })
  return [...new Set(picked)].filter((key) => key !== undefined)
}

/**
 * Pauses this process. After the pause, resolves with a function that the caller must call once it has sent
 * its request. Resolves with undefined if the supervisor does not allow the pause.
 */
export type Pause = (about: {
  /** The idempotency key of the current order. */
  readonly key: string
  /**
   * Applies if the process cannot pause right now. If true, it waits until it can. If false, it continues
   * without a pause.
   */
  readonly forced: boolean
}) => Promise<(() => void) | undefined>

/** Creates a `Pause` that asks the supervisor for permission. `run/pauses.ts` describes the protocol. */
export function pauser(
  parent: Parent<ServiceCommand, ServiceMessage>,
  databases: readonly DatabaseAddress[],
): Pause {
  const asked = new Map<string, (granted: boolean) => void>()
  parent.onCommand((command) => {
    if (command.kind !== 'may-pause') return
    asked.get(command.key)?.(command.granted)
    asked.delete(command.key)
  })
  return async ({ key, forced }) => {
    const granted = await new Promise<boolean>((resolve) => {
      asked.set(key, resolve)
      parent.send({ kind: 'may-pause', key, forced })
    })
    if (!granted) return undefined
    await stopBetweenTransactions(databases)
    return () => parent.send({ kind: 'paused', key })
  }
}

/**
 * Sends SIGSTOP to this process at a moment when it does not hold a SQLite write lock. Such a lock would
 * prevent the other process from taking over. Resolves after SIGCONT.
 */
async function stopBetweenTransactions(addresses: readonly DatabaseAddress[]): Promise<void> {
  const files = addresses.flatMap((address) =>
    address.kind === 'sqlite' ? new DatabaseSync(address.path) : [],
  )
  try {
    for (const file of files) file.exec('pragma busy_timeout = 0')
    for (;;) {
      try {
        // If this extra connection gets the write lock, no other connection of this process holds it.
        for (const file of files) file.exec('begin immediate; rollback')
        break
      } catch {
        await sleep(1)
      }
    }
    process.kill(process.pid, 'SIGSTOP')
  } finally {
    for (const file of files) file.close()
  }
}
