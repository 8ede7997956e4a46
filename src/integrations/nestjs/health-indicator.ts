import type { Worker } from '../../api/worker.ts'
import type { GroupHealth } from '../../primitives/worker/group.ts'

/** The result format that `HealthCheckService.check` of `@nestjs/terminus` expects. */
export type IndicatorResult = Record<string, GroupHealth & { readonly status: 'up' | 'down' }>

/** Reports the state of the worker, without querying the database or the broker. */
export class HoldfastHealthIndicator {
  readonly #worker: Pick<Worker, 'health'>

  constructor(worker: Pick<Worker, 'health'>) {
    this.#worker = worker
  }

  /**
   * Use this method for a liveness probe. It reports `down` only if a component of the worker has failed
   * permanently. During an outage it reports `up`, because restarting the process would not help.
   */
  isLive(key = 'holdfast'): IndicatorResult {
    const health = this.#worker.health()
    return { [key]: { status: health.state === 'failed' ? 'down' : 'up', ...health } }
  }

  /**
   * Use this method for a startup probe or an alert. It reports `up` only while all components of the worker
   * are working.
   */
  isWorking(key = 'holdfast'): IndicatorResult {
    const health = this.#worker.health()
    return { [key]: { status: health.state === 'working' ? 'up' : 'down', ...health } }
  }
}
