/**
 * The states of a `LibrarySession`, without I/O. Two things happen in either order: the application's callback returns,
 * and Holdfast decides between COMMIT and ROLLBACK. An event that the table does not list leaves the state unchanged.
 *
 * - `begun`: the library has opened the transaction, and no callback has received it.
 * - `running`: the callback runs.
 * - `verified`: as `running`, but Holdfast has found that the transaction can commit, and need not ask again.
 * - `returned`: the callback has returned or thrown. Work that it did not await may still hold `tx`.
 * - `abandoned`: decided while the callback runs, as after its timeout. Its statements must be stopped.
 * - `decided`: decided after the callback. `tx` must reject statements.
 * - `unused`: decided without a callback, so no code of the application has `tx`.
 */
export type SessionState = 'begun' | 'running' | 'verified' | 'returned' | 'abandoned' | 'decided' | 'unused'

/** `verify` means that a check has found that the transaction can commit. `doubt` invalidates that result. */
export type SessionEvent = 'enter' | 'verify' | 'doubt' | 'return' | 'decide'

const TRANSITIONS: Readonly<Record<SessionState, Partial<Record<SessionEvent, SessionState>>>> = {
  begun: { enter: 'running', decide: 'unused' },
  running: { verify: 'verified', return: 'returned', decide: 'abandoned' },
  verified: { doubt: 'running', return: 'returned', decide: 'abandoned' },
  returned: { enter: 'running', decide: 'decided' },
  abandoned: { return: 'decided' },
  decided: { enter: 'abandoned' },
  unused: { enter: 'abandoned' },
}

export function nextSessionState(state: SessionState, event: SessionEvent): SessionState {
  return TRANSITIONS[state][event] ?? state
}

export function isDecided(state: SessionState): boolean {
  return state === 'abandoned' || state === 'decided' || state === 'unused'
}

export function isCallbackRunning(state: SessionState): boolean {
  return state === 'running' || state === 'verified' || state === 'abandoned'
}

/** True if code of the application has received `tx`. */
export function hasEntered(state: SessionState): boolean {
  return state !== 'begun' && state !== 'unused'
}
