/** The frequency of each fault. Probabilities are per message, response or commit. */
export interface FaultRates {
  /** The mean time between two process kills. 0 disables the kills. */
  readonly killEveryMs: number
  readonly duplicate: number
  readonly delay: number
  readonly maxDelayMs: number
  readonly reorder: number
  /** The broker stores a message, but its reply is lost. */
  readonly loseBrokerAnswer: number
  /** A service handles an HTTP request, but its response is lost. */
  readonly loseHttpAnswer: number
  /** The connection is lost during COMMIT. Half of these transactions have committed. */
  readonly loseCommit: number
  /** Saga flow only: a process pauses just before a status update, until another process has taken over. */
  readonly pause: number
}

export const FAULT_LEVELS = {
  none: {
    killEveryMs: 0,
    duplicate: 0,
    delay: 0,
    maxDelayMs: 1,
    reorder: 0,
    loseBrokerAnswer: 0,
    loseHttpAnswer: 0,
    loseCommit: 0,
    pause: 0,
  },
  default: {
    killEveryMs: 1000,
    duplicate: 0.08,
    delay: 0.08,
    maxDelayMs: 150,
    reorder: 0.08,
    loseBrokerAnswer: 0.01,
    loseHttpAnswer: 0.04,
    loseCommit: 0.01,
    pause: 0.002,
  },
  heavy: {
    killEveryMs: 800,
    duplicate: 0.15,
    delay: 0.12,
    maxDelayMs: 250,
    reorder: 0.12,
    loseBrokerAnswer: 0.03,
    loseHttpAnswer: 0.1,
    loseCommit: 0.04,
    pause: 0.015,
  },
} as const satisfies Record<string, FaultRates>

export type FaultLevel = keyof typeof FAULT_LEVELS

/** An injected fault that a service reports to the supervisor. */
export interface FaultReport {
  readonly kind: 'duplicate' | 'delay' | 'reorder' | 'lose-response' | 'http-answer' | 'commit'
  readonly detail: string
}
