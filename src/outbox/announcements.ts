/**
 * Announces commits to relays in other processes through LISTEN/NOTIFY.
 *
 * The NOTIFY is sent after the COMMIT, because PostgreSQL serializes the commits of transactions that contain
 * a NOTIFY. An announcement can therefore be lost, so a listening relay still polls, but less often.
 */

import { asOwnWork } from '../core/channels.ts'
import { HoldfastError } from '../core/errors.ts'
import type { Log } from '../core/log.ts'
import type { Notify } from '../store/dialect.ts'
import { channelOf, NotificationListener, type OpenListenClient } from '../store/listener.ts'
import type { Store } from '../store/store.ts'

/** Sends one NOTIFY at a time. All commits that happen meanwhile are combined into the next NOTIFY. */
export class Announcer {
  readonly #store: Store
  readonly #notify: Notify
  readonly #channel: string
  readonly #log: Log
  #isSending = false
  #isFailing = false
  /** The partitions for the next NOTIFY. `'all'` means that any partition may have new messages. */
  #next: Set<number> | 'all' | undefined

  /** @throws UNSUPPORTED */
  constructor(store: Store, name: string, log: Log) {
    this.#store = store
    this.#notify = notifyOf(store, 'createOutbox({ notify })')
    this.#channel = channelOf(store, 'outbox', name)
    this.#log = log
  }

  /** Announces a commit in these partitions. Undefined means all partitions. */
  announce(partitions: readonly number[] | undefined): void {
    if (partitions === undefined || this.#next === 'all') this.#next = 'all'
    else this.#next = new Set([...(this.#next ?? []), ...partitions])
    if (!this.#isSending) void asOwnWork(() => this.#send())
  }

  /** Sends the pending announcements. Logs only the first of consecutive failures, and never rejects. */
  async #send(): Promise<void> {
    this.#isSending = true
    while (this.#next !== undefined) {
      const payload = this.#next === 'all' ? '' : [...this.#next].join(',')
      this.#next = undefined
      try {
        await this.#store.autocommit(this.#notify.send(this.#channel, payload), { urgent: true })
        this.#isFailing = false
      } catch (error) {
        if (!this.#isFailing)
          this.#log.warn(
            'could not notify relays of other processes; they will find the messages by polling',
            {
              channel: this.#channel,
              error,
            },
          )
        this.#isFailing = true
      }
    }
    this.#isSending = false
  }
}

interface ListenOptions {
  readonly name: string
  readonly open: OpenListenClient
  readonly log: Log
  /** Receives the partitions of a commit, or undefined if any partition may have new messages. */
  readonly onNotification: (partitions: readonly number[] | undefined) => void
}

/** Creates a listener without starting it. @throws UNSUPPORTED */
export function listenForCommits(
  store: Store,
  { name, open, log, onNotification }: ListenOptions,
): NotificationListener {
  const channel = channelOf(store, 'outbox', name)
  let isBroken = false
  const listener: NotificationListener = new NotificationListener({
    clock: store.clock,
    open,
    listen: notifyOf(store, 'relay({ listen })').listen(channel),
    onNotification: (payload) => {
      if (isBroken && listener.working) {
        isBroken = false
        log.info('the relay receives commit notifications again', { channel })
      }
      onNotification(toPartitions(payload))
    },
    onBroken: (error) => {
      if (!isBroken)
        log.warn('could not listen for commit notifications; polling until the relay has reconnected', {
          channel,
          error,
        })
      isBroken = true
    },
  })
  return listener
}

/**
 * Parses a notification. Any database user can send one, so a malformed payload is treated as "all
 * partitions".
 */
function toPartitions(payload: string | undefined): readonly number[] | undefined {
  return payload !== undefined && /^\d+(,\d+)*$/.test(payload) ? payload.split(',').map(Number) : undefined
}

/** @throws UNSUPPORTED if one process cannot notify another through the database */
export function notifyOf(store: Store, what: string): Notify {
  const { notify, name } = store.dialect
  if (notify !== undefined) return notify
  throw new HoldfastError('UNSUPPORTED', {
    reason: `${what} needs LISTEN/NOTIFY, which ${name} does not support; without this option the relay polls`,
  })
}
