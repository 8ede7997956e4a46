import type { BackgroundGroup, GroupHealth } from '../../primitives/worker/group.ts'

/** The result format that `HealthCheckService.check` of `@nestjs/terminus` expects. */
export type IndicatorResult = Record<string, GroupHealth & { readonly status: 'up' | 'down' }>

/** Reports the state of the relay and the consumers, without querying the database or the broker. */
export class HoldfastHealthIndicator {
  readonly #group: BackgroundGroup

  constructor(group: BackgroundGroup) {
    this.#group = group
  }

  /**
   * Use this method for a liveness probe. It reports `down` only if the relay or a consumer has failed
   * permanently. During an outage it reports `up`, because restarting the process would not help.
   */
  isLive(key = 'holdfast'): IndicatorResult {
    const health = this.#group.health()
    return { [key]: { status: health.state === 'failed' ? 'down' : 'up', ...health } }
  }

  /**
   * Use this method for a startup probe or an alert. It reports `up` only while the relay and all consumers
   * are working.
   */
  isWorking(key = 'holdfast'): IndicatorResult {
    const health = this.#group.health()
    return { [key]: { status: health.state === 'working' ? 'up' : 'down', ...health } }
  }
}
