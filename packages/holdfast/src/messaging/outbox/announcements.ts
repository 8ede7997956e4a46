/**
 * Announces commits to relays in other processes through LISTEN/NOTIFY.
 *
 * The NOTIFY is sent after the COMMIT, because PostgreSQL serializes the commits of transactions that contain
 * a NOTIFY. An announcement can therefore be lost, so a listening relay still polls, but less often.
 */

import { asOwnWork } from '../../core/diagnostics/channels.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { channelOf, NotificationListener, type OpenListenClient } from '../../store/listener.ts'
import type { Notify } from '../../store/sql/dialect.ts'
import type { Store } from '../../store/store.ts'

export interface Announcements {
  readonly notify: Notify
  readonly channel: string
  readonly log: Log
  /** The partitions for the next NOTIFY. `'all'` means that any partition may have new messages. */
  next?: Set<number> | 'all' | undefined
  isSending?: boolean
  isFailing?: boolean
}

/** @throws UNSUPPORTED */
export function createAnnouncements(store: Store, name: string, log: Log): Announcements {
  const notify = notifyOf(store, 'createOutbox({ notify })')
  return { notify, channel: channelOf(store, 'outbox', name), log }
}

/**
 * Notifies other processes of a commit in the partitions `ids` (undefined means all). If a NOTIFY is already
 * running, the partitions are collected for the next NOTIFY.
 */
export function announceCommit(store: Store, state: Announcements, ids: readonly number[] | undefined): void {
  if (ids === undefined || state.next === 'all') state.next = 'all'
  else state.next = new Set([...(state.next ?? []), ...ids])
  if (!state.isSending) void asOwnWork(() => sendPending(store, state))
}

/** Sends the pending notifications and never rejects. A series of failures is logged only once. */
async function sendPending(store: Store, state: Announcements): Promise<void> {
  const { notify, channel, log } = state
  state.isSending = true
  while (state.next !== undefined) {
    const payload = state.next === 'all' ? '' : [...state.next].join(',')
    state.next = undefined
    try {
      await store.autocommit(notify.send(channel, payload), { urgent: true })
      state.isFailing = false
    } catch (error) {
      const message = 'could not notify relays of other processes; they will find the messages by polling'
      if (!state.isFailing) log.warn(message, { channel, error })
      state.isFailing = true
    }
  }
  state.isSending = false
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
