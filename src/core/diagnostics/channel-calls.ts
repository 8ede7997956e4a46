/** The event objects of the diagnostics channels. They are public API: see docs/reference/channels.md. */

/** The fields that all traced calls have. Subscribers receive the same object for all events of one call. */
interface Call<Result = undefined> {
  /** Set before the `asyncStart` event if the call succeeded. */
  readonly result?: Result
  /** Set if the call failed. Test with `'error' in call`, because code can throw undefined. */
  readonly error?: unknown
}

export interface TracedMessage {
  readonly id: string
  readonly topic: string
  readonly key: string | null
  readonly headers: Readonly<Record<string, string>>
  /** The time of publishing, according to the clock of the publisher's store. */
  readonly publishedAtMs: number
}

/** Maps the name of each tracing channel to its event object. */
export interface ChannelCalls {
  'holdfast:transaction': Call & {
    readonly dialect: string
    readonly isolation: string | undefined
    readonly readOnly: boolean
    /** The number of attempts that have started so far. */
    attempts: number
  }
  'holdfast:publish': Call<{ readonly id: string }> & {
    readonly outbox: string
    readonly topic: string
    /** A copy of the message's headers. To store more headers, add them here during the `start` event. */
    readonly headers: Record<string, string>
  }
  'holdfast:relay': Call<
    readonly { readonly kind: 'stored' | 'rejected' | 'unavailable' | 'unknown'; readonly error?: unknown }[]
  > & {
    readonly outbox: string
    readonly broker: string
    readonly messages: readonly TracedMessage[]
  }
  'holdfast:handle': Call<{ readonly handled: number; readonly duplicates: number }> & {
    readonly group: string
    readonly topic: string
    readonly messages: readonly TracedMessage[]
    /** The broker's name. Undefined if the application calls `consumer.handle` directly. */
    readonly broker: string | undefined
    /** The attempt number, starting at 1. Undefined if the application calls `consumer.handle` directly. */
    readonly attempt: number | undefined
  }
  'holdfast:work:attempt': Call & {
    readonly type: 'job' | 'saga' | 'schedule'
    /** The name of the definition. */
    readonly name: string
    readonly id: string
    /** The name of a saga's step, or else `run`. */
    readonly step: string
    readonly phase: 'do' | 'compensate' | 'try' | 'confirm' | 'cancel'
    readonly attempt: number
  }
  'holdfast:participant': Call & {
    /** The saga's id as participants know it, such as `order-7~k3f9`. */
    readonly saga: string
    readonly step: string
    readonly phase: 'do' | 'compensate' | 'try' | 'confirm' | 'cancel'
    /** Reads a header of the request. It is a function, so that logging the event reveals no credentials. */
    readonly header: (name: string) => string | undefined
  }
  'holdfast:lock': Call<{ readonly acquired: boolean }> & {
    readonly name: string
    readonly mode: 'exclusive' | 'shared' | 'semaphore'
    readonly engine: string
  }
  'holdfast:two-phase': Call & {
    /** The name of the decision log. */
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

/** The event of `holdfast:context`. It tells tracers to detach the next work from the current request. */
export interface ContextChange {
  readonly owner: 'holdfast' | 'application'
  /** The headers of the message, the job or the saga whose trace the application's code continues. */
  readonly headers?: Readonly<Record<string, string>> | undefined
}
