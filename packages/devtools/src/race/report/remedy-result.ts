import type { RaceAnomaly } from './anomaly.ts'

export type RemedyName =
  | 'row lock'
  | 'version check'
  | 'serializable'
  | 'unique constraint'
  | 'ordered locking'
  | 'retry'

/** The result of exploring the tasks again with a remedy applied. */
export type RemedyResult =
  | {
      readonly remedy: RemedyName
      readonly result: 'removes'
      /** Describes how the remedy was applied. */
      readonly how: string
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

const PHRASES: Readonly<Record<RemedyName, string>> = {
  'row lock': 'a row lock (SELECT … FOR UPDATE in the transaction that writes)',
  'version check': 'a version check',
  serializable: 'SERIALIZABLE with retry',
  'unique constraint': 'a unique constraint',
  'ordered locking': 'ordered locking',
  retry: 'a retry of the refused task',
}

/**
 * Returns the advice for the report, which lists the successful remedies. If no remedy removed the race,
 * returns the standard advice and names the failed remedies.
 */
export function recommended(
  { remedy }: { readonly remedy: string },
  remedies: readonly RemedyResult[],
): string {
  const removing = remedies.filter(({ result }) => result === 'removes')
  if (removing.length > 0) {
    // Some advice, such as "use a sequence", cannot be tested automatically. Keep it in the list.
    const [, own] = /,? or (one UPDATE .*|the condition in the UPDATE .*|a sequence)$/.exec(remedy) ?? []
    const phrases = removing.map((tried) =>
      tried.remedy === 'unique constraint' && 'how' in tried
        ? `a unique constraint: ${tried.how}`
        : PHRASES[tried.remedy],
    )
    const all = [...phrases, ...(own === undefined ? [] : [own])]
    return all.length === 1 ? (all[0] as string) : `${all.slice(0, -1).join(', ')}, or ${all.at(-1)}`
  }
  const refuted = remedies.filter(({ result }) => result === 'does not remove')
  if (refuted.length === 0) return remedy
  return `${remedy} (${refuted.map((tried) => tried.remedy).join(' and ')} alone did not remove it)`
}
