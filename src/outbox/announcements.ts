/**
 * Announcements of commits to relays of other processes, through LISTEN/NOTIFY.
 *
 * The publisher announces after the COMMIT and outside of the transaction, because commits that notify wait for each
 * other. Announcements can be lost. Relays therefore keep polling, less often while they listen.
 */

import { asOwnWork } from '../core/channels.ts'
import { HoldfastError } from '../core/errors.ts'
import type { Log } from '../core/log.ts'
import type { Notify } from '../store/dialect.ts'
import { channelOf, NotificationListener, type OpenListenClient } from '../store/listener.ts'
import type { Store } from '../store/store.ts'

/** Announces commits, one statement at a time. Commits during a statement share the next one. */
export class Announcer {
  readonly #store: Store
  readonly #notify: Notify
  readonly #channel: string
  readonly #log: Log
  #isSending = false
  #isFailing = false
  /** The partitions to announce next, `'all'` if any may have messages. */
  #next: Set<number> | 'all' | undefined

  /** @throws UNSUPPORTED */
  constructor(store: Store, name: string, log: Log) {
    this.#store = store
    this.#notify = notifyOf(store, 'createOutbox({ notify })')
    this.#channel = channelOf(store, 'outbox', name)
    this.#log = log
  }

  /** Undefined means all partitions. */
  announce(partitions: readonly number[] | undefined): void {
    if (partitions === undefined || this.#next === 'all') this.#next = 'all'
    else this.#next = new Set([...(this.#next ?? []), ...partitions])
    if (!this.#isSending) void asOwnWork(() => this.#send())
  }

  /** Never rejects. Logs the first failure of a series. */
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
          this.#log.warn('could not notify relays of other processes; their next poll finds the messages', {
            channel: this.#channel,
            error,
          })
        this.#isFailing = true
      }
    }
    this.#isSending = false
  }
}

export interface ListenOptions {
  readonly name: string
  readonly open: OpenListenClient
  readonly log: Log
  /** Called with the partitions of a commit; with undefined if announcements may have been lost. */
  readonly onHeard: (partitions: readonly number[] | undefined) => void
}

/** Returns a listener, which is not started. @throws UNSUPPORTED */
export function listenForCommits(
  store: Store,
  { name, open, log, onHeard }: ListenOptions,
): NotificationListener {
  const channel = channelOf(store, 'outbox', name)
  let isBroken = false
  const listener: NotificationListener = new NotificationListener({
    clock: store.clock,
    open,
    listen: notifyOf(store, 'relay({ listen })').listen(channel),
    onHeard: (payload) => {
      if (isBroken && listener.working) {
        isBroken = false
        log.info('the relay is notified of commits of other processes again', { channel })
      }
      onHeard(toPartitions(payload))
    },
    onBroken: (error) => {
      if (!isBroken)
        log.warn('the relay is not notified of commits of other processes; it polls and reconnects', {
          channel,
          error,
        })
      isBroken = true
    },
  })
  return listener
}

/** Every user of the database may notify, so an unknown payload means all partitions. */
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
