import type { Background } from './background.ts'
import type { Health, HealthState } from './health.ts'

export interface GroupHealth<Name extends string = string> extends Health {
  readonly parts: Readonly<Record<Name, Health>>
}

export interface BackgroundGroup<Name extends string = string> extends Background {
  health(): GroupHealth<Name>
}

/** A group reports the worst state among its background workers. */
const WORST_FIRST: readonly HealthState[] = ['failed', 'stopped', 'starting', 'waiting', 'working']

/**
 * Combines several background workers into one. `start` starts them all without waiting for `ready`. `stop`
 * stops them in reverse order, so list a relay before the consumers that publish through it.
 */
export function backgroundGroup<Name extends string>(
  parts: Readonly<Record<Name, Background>>,
): BackgroundGroup<Name> {
  const entries = Object.entries(parts) as [Name, Background][]
  const all = entries.map(([, part]) => part)
  const ready = settled(all.map((part) => part.ready))
  const done = settled(all.map((part) => part.done))

  async function stop(options?: { readonly drainTimeoutMs?: number }): Promise<void> {
    const errors: unknown[] = []
    for (const part of all.toReversed()) {
      try {
        await part.stop(options)
      } catch (error) {
        errors.push(error)
      }
    }
    if (errors.length > 0) throw errors[0]
  }

  return {
    ready,
    done,
    start: () => {
      for (const part of all) part.start()
    },
    health: () => healthOfParts(entries),
    stop,
    [Symbol.asyncDispose]: () => stop(),
  }
}

export function healthOfParts<Name extends string>(
  entries: readonly (readonly [Name, Pick<Background, 'health'>])[],
): GroupHealth<Name> {
  const healthByName = entries.map(([name, part]) => [name, part.health()] as const)
  const state = WORST_FIRST.find((state) =>
    healthByName.some(([, health]) => health.state === state),
  ) as HealthState
  const worst = healthByName.map(([, health]) => health).filter((health) => health.state === state)
  return {
    state,
    since: latest(worst.map(({ since }) => since)) as Date,
    lastSuccess: latest(healthByName.flatMap(([, { lastSuccess }]) => lastSuccess ?? [])),
    lastError: worst.find(({ lastError }) => lastError !== undefined)?.lastError,
    parts: Object.fromEntries(healthByName) as Record<Name, Health>,
  }
}

function settled(promises: readonly Promise<void>[]): Promise<void> {
  const all = Promise.all(promises).then(() => {})
  all.catch(() => {}) // each part has logged its error
  return all
}

function latest(dates: readonly Date[]): Date | undefined {
  return dates.reduce<Date | undefined>(
    (last, date) => (last === undefined || date > last ? date : last),
    undefined,
  )
}
