import { type RuntimeOptions, startRuntime } from '../holdfast/runtime.ts'
import type { ServiceName } from '../shared/domain.ts'
import type { Service } from '../shared/service.ts'
import type { SagaService } from './context.ts'
import { delivery } from './delivery.ts'
import { order } from './order.ts'
import { payment } from './payment.ts'
import { restaurant } from './restaurant.ts'
import type { SagaMechanism } from './without.ts'

const SERVICES: Readonly<Record<ServiceName, SagaService>> = { order, payment, restaurant, delivery }

export interface SagaVersionOptions extends RuntimeOptions {
  readonly without: SagaMechanism | undefined
  readonly fetch: typeof fetch
}

/** Starts a service of the saga version. */
export function startSaga(name: ServiceName, options: SagaVersionOptions): Promise<Service> {
  const { without, fetch, ...given } = options
  return startRuntime({ ...given, runsSagas: name === 'order' }, (hf, injectCommitFault) =>
    SERVICES[name](hf, { fetch, injectCommitFault, without }),
  )
}
