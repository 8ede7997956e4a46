import { fenceTables, sagaTables } from 'holdfast/legacy'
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

export interface SagaVersionOptions extends Pick<RuntimeOptions, 'database' | 'broker' | 'losesCommit'> {
  readonly without: SagaMechanism | undefined
  readonly fetch: typeof fetch
}

/** Starts a service of the saga version. */
export async function startSaga(name: ServiceName, options: SagaVersionOptions): Promise<Service> {
  const { without, fetch, ...given } = options
  const runtime = await startRuntime({ ...given, tables: [sagaTables, fenceTables] })
  const service = SERVICES[name]({ ...runtime, fetch, without })
  return {
    routes: service.routes,
    ...(service.handlers === undefined ? {} : { handlers: service.handlers }),
    inFlight: async () => (await runtime.inFlight()) + ((await service.inFlight?.()) ?? 0),
    async stop() {
      await service.stop?.()
      await runtime.stop()
    },
  }
}
