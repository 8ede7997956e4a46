import type { ServiceName } from '../shared/domain.ts'
import type { Service } from '../shared/service.ts'
import type { HoldfastService } from './context.ts'
import { delivery } from './delivery.ts'
import { intercept } from './inject-faults.ts'
import { order } from './order.ts'
import { payment } from './payment.ts'
import { restaurant } from './restaurant.ts'
import { type RuntimeOptions, startRuntime } from './runtime.ts'
import { type Mechanism, withAutocommit, withoutDeduplication, withoutOutbox } from './without.ts'

const SERVICES: Readonly<Record<ServiceName, HoldfastService>> = { order, payment, restaurant, delivery }

export interface HoldfastOptions extends RuntimeOptions {
  readonly without: Mechanism | undefined
}

/** Starts a service of the Holdfast version. */
export function startHoldfast(name: ServiceName, options: HoldfastOptions): Promise<Service> {
  const { without, database, losesCommit } = options
  const broker = without === 'inbox' ? withoutDeduplication(options.broker) : options.broker
  const maybeDisconnect = (): void => {
    if (losesCommit?.(1) !== undefined) throw new Error('connection lost')
  }
  return startRuntime({ database, broker, losesCommit }, (hf) => {
    if (without === 'outbox') return SERVICES[name](withoutOutbox(hf, broker), without)
    if (without !== 'transaction') return SERVICES[name](hf, without)
    return SERVICES[name](
      intercept(hf, (tx, work) => work(withAutocommit(tx, maybeDisconnect))),
      without,
    )
  })
}
