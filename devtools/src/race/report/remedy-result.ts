export type RaceAnomaly =
  | 'lost update'
  | 'write skew'
  | 'check-then-insert'
  | 'check-then-delete'
  | 'phantom'
  | 'dirty read'
  | 'deadlock'
  | 'error'
  | 'invariant violated'
  | 'transaction left open'
  | 'session state left'
  | 'shared connection'
  | 'state outlives setup'
  | 'not serializable'

export type RemedyName =
  'row lock' | 'version check' | 'serializable' | 'unique constraint' | 'ordered locking' | 'retry'

/** One standard fix for an anomaly. */
export interface Advice {
  readonly text: string
  /** The trial that tests this advice, if there is one. */
  readonly remedy?: RemedyName
  /** True for advice that the search cannot test, but that the report lists alongside the successful remedies. */
  readonly isAlternative?: boolean
}

/** The result of exploring the tasks again with a remedy applied. */
export type RemedyResult =
  | {
      readonly remedy: RemedyName
      readonly result: 'removes'
      /** Describes how the remedy was applied. */
      readonly how: string
      /** The code change with which the user can apply this remedy. */
      readonly change: string
      /** The number of runs, including two for each serial order. */
      readonly schedules: number
      /** True if every possible schedule was run. */
      readonly exhaustive: boolean
    }
  | {
      readonly remedy: RemedyName
      readonly result: 'does not remove'
      readonly how: string
      readonly schedules: number
      /**
       * The anomaly that still occurs. Undefined if the remedy was rejected for changing a serial outcome.
       */
      readonly anomaly: RaceAnomaly | undefined
      readonly explanation: string
    }
  | { readonly remedy: RemedyName; readonly result: 'not tried'; readonly reason: string }

function stillText({ anomaly, explanation }: Extract<RemedyResult, { result: 'does not remove' }>): string {
  return anomaly === undefined || anomaly === 'error' ? explanation : `still found: ${anomaly}`
}

/** Describes the result of a remedy in one line of the report. */
export function remedyText(tried: RemedyResult): string {
  switch (tried.result) {
    case 'removes':
      return `removes it: ${tried.schedules} clean runs${tried.exhaustive ? ', covering every schedule' : ''} (${tried.how})`
    case 'does not remove':
      return `does not remove it: ${stillText(tried)} (${tried.how})`
    case 'not tried':
      return `not tried: ${tried.reason}`
  }
}

/**
 * Returns the fix that the report recommends. If some remedies removed the race when they were tried, it lists those.
 * Otherwise it falls back to the standard advice for the anomaly, leaves out the remedies that failed, and says that
 * they failed.
 */
export function recommended(advice: readonly Advice[], remedies: readonly RemedyResult[] = []): string {
  const removing = remedies.flatMap((tried) => (tried.result === 'removes' ? tried.change : []))
  if (removing.length > 0)
    return alternatives([
      ...removing,
      ...advice.flatMap(({ text, isAlternative }) => (isAlternative ? text : [])),
    ])
  const refuted = remedies.flatMap(({ remedy, result }) => (result === 'does not remove' ? remedy : []))
  const rest = advice.flatMap(({ text, remedy }) => (refuted.some((one) => one === remedy) ? [] : text))
  if (refuted.length === 0) return alternatives(rest)
  const first = rest.length > 0 ? alternatives(rest) : 'a change that makes the marked steps one statement'
  return `${first} (${refuted.join(' and ')} alone did not remove it)`
}

function alternatives(given: readonly string[]): string {
  const texts = [...new Set(given)]
  return texts.length < 2 ? texts.join('') : `${texts.slice(0, -1).join(', ')}, or ${texts.at(-1)}`
}
