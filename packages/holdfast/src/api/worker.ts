import { storeQueue } from '../messaging/broker/store-queue/store-queue.ts'
import { createInbox } from '../messaging/inbox/inbox.ts'
import type { Background } from '../primitives/worker/background.ts'
import { type BackgroundGroup, backgroundGroup, type GroupHealth } from '../primitives/worker/group.ts'
import { sagaRunner } from '../workflows/saga/runner/runner.ts'
import { INTERNALS, type Internals, WORK, type WorkDefinition } from './internals.ts'

export interface Worker {
  readonly [INTERNALS]: Internals
  start(): Promise<void>
  stop(options?: { readonly drainTimeoutMs?: number }): Promise<void>
  health(): GroupHealth
}

export function createWorker(owner: Internals, definitions: readonly WorkDefinition[]): Worker {
  const { store, outbox, log } = owner
  const all = definitions.map((definition) => definition[WORK])
  let group: BackgroundGroup = backgroundGroup({})
  let closeBroker = async () => {}
  const worker: Worker = {
    [INTERNALS]: owner,
    async start() {
      owner.closers.add(worker.stop)
      const broker = owner.openBroker?.() ?? storeQueue(store, { log })
      closeBroker = () => broker.close()
      const parts: Record<string, Background> = { relay: outbox.relay({ broker, log, autostart: false }) }
      for (const { consumer, part } of all) {
        if (part) parts[part.name] = part.create()
        if (consumer)
          parts[`consumer ${consumer.topic}/${consumer.group}`] = createInbox(store).consumer({
            ...consumer,
            broker,
            log,
            autostart: false,
          })
      }
      const sagas = all.flatMap((work) => work.saga ?? [])
      const recurring = all.flatMap((work) => work.recurring ?? [])
      if (sagas.length > 0) parts.sagas = sagaRunner(store, { sagas, recurring, log, autostart: false })
      group = backgroundGroup(parts)
      group.start()
      await group.ready
    },
    async stop(options) {
      owner.closers.delete(worker.stop)
      await group.stop(options)
      await closeBroker()
    },
    health: () => group.health(),
  }
  return worker
}
