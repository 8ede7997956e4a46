import type { BackgroundGroup, GroupHealth } from '../worker/group.ts'

/** Has the form that `HealthCheckService.check` of Terminus expects. */
export type IndicatorResult = Record<string, GroupHealth & { readonly status: 'up' | 'down' }>

/** Reports the state of the relay and the consumers. Reads memory only. */
export class HoldfastHealthIndicator {
  readonly #group: BackgroundGroup

  constructor(group: BackgroundGroup) {
    this.#group = group
  }

  /** For a liveness probe. Down only if a part has ended with an error, because a restart does not fix an outage. */
  isLive(key = 'holdfast'): IndicatorResult {
    const health = this.#group.health()
    return { [key]: { status: health.state === 'failed' ? 'down' : 'up', ...health } }
  }

  /** For a startup probe or an alert. Up only while all parts work. */
  isWorking(key = 'holdfast'): IndicatorResult {
    const health = this.#group.health()
    return { [key]: { status: health.state === 'working' ? 'up' : 'down', ...health } }
  }
}
