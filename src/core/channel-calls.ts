/** The objects that subscribers of the channels receive. Public API: docs/reference/channels.md. */

/** All events of one call receive the same object. */
interface Call<Result = undefined> {
  /** Set from `asyncStart` on, if the call has succeeded. */
  readonly result?: Result
  /** Exists if the call has failed. Test with `'error' in call`, because code can throw undefined. */
  readonly error?: unknown
}

export interface TracedMessage {
  readonly id: string
  readonly topic: string
  readonly key: string | null
  readonly headers: Readonly<Record<string, string>>
  /** On the clock of the publishing store. */
  readonly publishedAtMs: number
}

/** The call of each tracing channel, by the name of the channel. */
export interface ChannelCalls {
  'holdfast:transaction': Call & {
    readonly dialect: string
    readonly isolation: string | undefined
    readonly readOnly: boolean
    /** Attempts that have started so far. */
    attempts: number
  }
  'holdfast:publish': Call<{ readonly id: string }> & {
    readonly outbox: string
    readonly topic: string
    /** A copy of the message's headers. Headers that a subscriber adds in `start` are stored with the message. */
    readonly headers: Record<string, string>
  }
  'holdfast:relay': Call<
    readonly { readonly kind: 'stored' | 'refused' | 'unknown'; readonly error?: unknown }[]
  > & {
    readonly outbox: string
    readonly broker: string
    readonly messages: readonly TracedMessage[]
  }
  'holdfast:handle': Call<{ readonly handled: number; readonly duplicates: number }> & {
    readonly group: string
    readonly topic: string
    readonly messages: readonly TracedMessage[]
    /** Undefined for `inbox.handle`. */
    readonly broker: string | undefined
    /** 1 for the first attempt. Undefined for `inbox.handle`. */
    readonly attempt: number | undefined
  }
  'holdfast:saga:step': Call & {
    /** The name of the saga's definition. */
    readonly saga: string
    readonly id: string
    readonly step: string
    readonly phase: 'do' | 'undo' | 'try' | 'confirm' | 'cancel'
    readonly attempt: number
  }
  'holdfast:lock': Call<{ readonly acquired: boolean }> & {
    readonly name: string
    readonly mode: 'exclusive' | 'shared' | 'semaphore'
    readonly engine: string
  }
  'holdfast:two-phase': Call & {
    /** The name of the log of decisions. */
    readonly name: string
    readonly participants: readonly string[]
    readonly attempt: number
  }
  'holdfast:fence': Call & {
    readonly resource: string
    readonly token: bigint
    readonly holder: string
  }
}

/** Published on `holdfast:context` before work that does not belong to its caller's request. */
export interface ContextChange {
  readonly owner: 'holdfast' | 'application'
  /** The message for which a direct broker calls the application. */
  readonly message?: TracedMessage | undefined
}
