/**
 * The contract between the server and the browser app. All requests go to the address of the page:
 * `GET ?read=NAME&input=JSON`, `POST ?do=plan` and `POST ?do=act`.
 */
import type { ActionName, Admin } from '../admin/model.ts'

export const READS = [
  'database',
  'overview',
  'find',
  'delivery',
  'messages',
  'message',
  'events',
  'failures',
  'deadLetters',
  'deadLetter',
  'workGroups',
  'work',
  'workCounts',
  'workItem',
  'kinds',
  'schedules',
  'history',
  'blockers',
  'fences',
  'locks',
  'twoPhase',
  'replicas',
  'conflicts',
  'conflict',
  'audit',
] as const satisfies readonly (keyof Admin)[]

/** How long to cache a result with a count such as "10,000+". Such counts are expensive to compute. */
export const LARGE_FRESH_MS = 20_000

/**
 * Returns whether a result contains a count such as "10,000+". Application data cannot cause a false match,
 * because quotes inside JSON strings are escaped. Counts of completed work are ignored, because they reach
 * the cap in most healthy stores.
 */
export function hasCappedCount(json: string): boolean {
  return /"isCapped":true(?<!"completed":\{"value":\d+,"isCapped":true)/.test(json)
}

export const ACTIONS = [
  'messages.retry',
  'messages.give-up',
  'dead-letters.retry',
  'dead-letters.purge',
  'work.run',
  'work.retry',
  'work.skip',
  'work.compensate',
  'work.cancel',
  'sagas.signal',
  'work.abandon',
  'work.purge',
  'data.erase',
  'workers.pause',
  'workers.resume',
  'consumers.remove',
  'consumers.rename',
  'consumers.release',
  'consumers.take-over',
  'schedules.run',
  'schedules.pause',
  'schedules.resume',
  'schedules.retire',
  'sessions.end',
  'locks.release',
  'fences.reset',
  'two-phase.recover',
  'two-phase.forget',
] as const satisfies readonly ActionName[]

/** The permissions that `authorize` checks. `read` allows opening the studio and viewing all its data. */
export type StudioAction = 'read' | ActionName

export interface StudioReads extends Pick<Admin, (typeof READS)[number]> {
  access(): Promise<StudioAccess>
}

/** The operator's permissions, used only to disable buttons. The server still authorizes every request. */
export interface StudioAccess {
  readonly actor: string
  readonly allowed: readonly ActionName[]
  /** The stores of `createShards`. The parameter `store` selects one, and the first is the default. */
  readonly stores?: readonly string[]
}

/** The authentication header for `holdfast studio`. It carries the login token or the session secret. */
export const SESSION_HEADER = 'x-holdfast-session'
