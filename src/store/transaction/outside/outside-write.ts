/**
 * Decides what happens to a *stray write*: one that is sent in the async context of a callback, but bypasses its `tx`.
 *
 * If the callback awaits such a write, it is part of the callback's work, but would not be rolled back, so a retry would
 * repeat it. If it does not, the write belongs to a logger, a listener or another request that shares a queue. The
 * context cannot tell the two apart, so the write is held back until the callback shows which it is:
 *
 * - The callback and its transaction end, with any outcome. It has not waited, and the write is sent.
 * - The callback neither ends nor sends a statement for `WAIT_MS`. It may be waiting, and the write is refused. So are
 *   all others that are held back for it, because the first error would end a `Promise.all` and release the rest.
 *
 * The write is never redirected to `tx`, because it may be meant to survive a rollback.
 *
 * A saga's code between its steps has no transaction, and each replay would repeat its writes, awaited or not. They are
 * refused at once.
 *
 * `integrations/libraries/guards/outside-writes.ts` finds these writes.
 */
import { withUsersFrames } from '../../../core/diagnostics/users-frames.ts'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { sharedByCopies } from '../../engine/shared-by-copies.ts'
import type { Store } from '../../store.ts'
import { waitBriefly } from '../brief-wait.ts'
import { callbackScopes, type ReplayedCode } from '../enclosing-scope.ts'
import type { OwnScope } from '../own-scope.ts'
import { logRefusal } from './outside.ts'

/** The code in whose context a write is sent. */
export type Origin = OwnScope | ReplayedCode

/** Longer than most calls to other services, during which a callback sends no statement either. */
const WAIT_MS = 5_000

const PROBLEMS = {
  callback:
    'is outside the transaction of its callback, so a retry would repeat it; use tx, or wrap it in outside() ' +
    'if it must survive a rollback, or belongs to other work, such as a logger or a shared queue',
  oneWriter:
    'is outside the transaction of its callback, which is using the only connection that can write; use tx, ' +
    'or write after the callback: void outside(() => hf.transaction(…)) waits for that',
  saga:
    'is in the code of a saga, so each replay would repeat it; make it in s.transaction or s.step, ' +
    'or wrap it in outside() if it may repeat, or belongs to other work, such as a logger or a shared queue',
}

interface HeldWrite {
  send(): Promise<unknown>
  refuse(): void
}

interface HeldWrites {
  readonly waiting: HeldWrite[]
  /** Runs while a write is waiting. */
  timer?: ReturnType<typeof setInterval>
  hasTransactionEnded: boolean
}

/** The transactions that cannot write, so that their callbacks have no atomicity to lose. */
export const readOnlyScopes = sharedByCopies('outsideWrites.readOnly', () => new WeakSet<object>())
const outlived = sharedByCopies('outsideWrites.outlived', () => new WeakSet<object>())
const held = sharedByCopies('outsideWrites.held', () => new WeakMap<object, HeldWrites>())
const refusals = sharedByCopies('outsideWrites.refusals', () => new WeakSet<object>())

/** Returns the code that keeps the caller from writing to a database for which `isOn` returns true. */
export function findOrigin(isOn: (store: Store) => boolean): Origin | undefined {
  const callers = callbackScopes()
  if (callers === undefined) return undefined
  if (callers.saga !== undefined) return callers.saga.isRunning ? callers.saga : undefined
  const scopes = callers.left?.scopes.filter((scope) => scope.excludesWriters) ?? callers
  return scopes.find((scope) => forbidsWrites(scope) && isOn(scope.store))
}

export function forbidsWrites(origin: Origin | undefined): origin is Origin {
  if (origin === undefined || readOnlyScopes.has(origin)) return false
  if ('refuse' in origin) return origin.isRunning
  // A write must not overtake those that are still held back.
  return !origin.hasEnded || outlived.has(origin) || held.has(origin)
}

/** Builds the error for a write, in case it is refused. Call it at once, while the stack shows the application's line. */
export function refusalFor(origin: Origin, subject: string, write: string): Error {
  const kind = 'refuse' in origin ? 'saga' : origin.excludesWriters ? 'oneWriter' : 'callback'
  const problems = [`${write} ${PROBLEMS[kind]}`]
  return withUsersFrames(() => new HoldfastError('CONFIG_INVALID', { subject, problems }))
}

/** Refuses a write that cannot be held back, and returns `refusal` for the caller to throw. */
export function refuseWrite(origin: Origin, refusal: Error): Error {
  refusals.add(refusal)
  logRefusal(origin.store, 'refused a write outside a transaction', refusal)
  if ('refuse' in origin) origin.refuse(refusal)
  return refusal
}

/** Calls `send` once the callback of `origin` has ended. @throws `refusal` if the callback goes on waiting */
export async function holdWrite<T>(origin: Origin, refusal: Error, send: () => T): Promise<Awaited<T>> {
  if (!forbidsWrites(origin)) return await send()
  // Without `atEnd`, as in a merge function inside the application's own transaction, nothing would release the write.
  if ('refuse' in origin || origin.atEnd === undefined) throw refuseWrite(origin, refusal)
  const writes = held.getOrInsertComputed(origin, () => startHolding(origin))
  const released = Promise.withResolvers<void>()
  const sent = released.promise.then(send)
  if (writes.waiting.length === 0) writes.timer = refuseWhenSilent(origin, writes)
  writes.waiting.push({
    send() {
      released.resolve()
      return sent
    },
    refuse: () => released.reject(refuseWrite(origin, refusal)),
  })
  return await sent
}

function refuseWhenSilent(scope: OwnScope, writes: HeldWrites): ReturnType<typeof setInterval> {
  let { statements } = scope
  return setInterval(() => {
    const isBusy = scope.hasEnded ? !outlived.has(scope) : scope.statements > statements || scope.isWorking
    statements = scope.statements
    if (!isBusy) for (const write of takeWaiting(writes)) write.refuse()
  }, WAIT_MS)
}

function takeWaiting(writes: HeldWrites): HeldWrite[] {
  clearInterval(writes.timer)
  return writes.waiting.splice(0)
}

function startHolding(scope: OwnScope): HeldWrites {
  const writes: HeldWrites = { waiting: [], hasTransactionEnded: scope.hasEnded }
  if (!scope.hasEnded)
    scope.atEnd?.push(async () => {
      writes.hasTransactionEnded = true
      // Without Holdfast, the writes would have been sent by now, and the application may close its pool next.
      await waitBriefly(releaseWrites(scope))
    })
  return writes
}

async function releaseWrites(scope: OwnScope): Promise<void> {
  const writes = held.get(scope)
  if (!writes?.hasTransactionEnded || outlived.has(scope)) return
  held.delete(scope)
  await Promise.allSettled(takeWaiting(writes).map((write) => write.send()))
}

/**
 * Goes on holding writes back until a callback that has outlived its transaction has finished. It may be waiting on another
 * connection for a row that `tx` had locked, and would write as soon as the timeout has released that row.
 */
export async function forbidWritesUntil<T>(scopes: readonly OwnScope[], running: T): Promise<Awaited<T>> {
  for (const scope of scopes) outlived.add(scope)
  try {
    return await running
  } finally {
    for (const scope of scopes) {
      outlived.delete(scope)
      void releaseWrites(scope)
    }
  }
}

/** Libraries wrap the driver's errors in their own, which would hide the remedy and be retried. */
export function unwrapRefusal(thrown: unknown): unknown {
  const { cause, original, driverError, message } = Object(thrown)
  const ofDrizzle = /^Failed (?:to run the )?query/.test(message) ? cause : undefined
  return [ofDrizzle, original, driverError].find((wrapped) => refusals.has(wrapped)) ?? thrown
}
