/**
 * The states of a `CommitGate`, without I/O. A gate knows two independent things about its connection: the phase of
 * the transaction, and whose statements it admits. An event that a table does not list leaves the state unchanged.
 */

/**
 * - `unknown`: Holdfast may have missed the latest BEGIN, COMMIT or ROLLBACK. A call asks the server before
 *   it writes.
 * - `open`: calls can join.
 * - `committing`: COMMIT waits for statements that the transaction's callback has left running. Nothing can
 *   join any more.
 * - `ended`: no transaction is open.
 * - `refused`: the gate has rolled back in place of a COMMIT. The library does not know, and sends its own ROLLBACK.
 */
export type Phase = 'unknown' | 'open' | 'committing' | 'ended' | 'refused'

export type PhaseEvent =
  /** The library sends one of these. `savepoint` also stands for RELEASE and ROLLBACK TO. */
  | 'begin'
  | 'savepoint'
  | 'end'
  /** The driver or the server has reported whether a transaction is open. */
  | 'found-open'
  | 'found-idle'
  /** Holdfast may have missed a BEGIN, COMMIT or ROLLBACK. */
  | 'lose-track'
  | 'delay-commit'
  | 'refuse-commit'

const ALWAYS = { begin: 'open', end: 'ended', 'lose-track': 'unknown', 'refuse-commit': 'refused' } as const

const PHASES: Readonly<Record<Phase, Partial<Record<PhaseEvent, Phase>>>> = {
  unknown: { ...ALWAYS, 'found-open': 'open', 'found-idle': 'ended', 'delay-commit': 'committing' },
  open: { ...ALWAYS, 'found-idle': 'ended', 'delay-commit': 'committing' },
  committing: ALWAYS,
  ended: { ...ALWAYS, 'found-open': 'open' },
  refused: { ...ALWAYS, 'found-open': 'open', savepoint: 'ended' },
}

export function nextPhase(phase: Phase, event: PhaseEvent): Phase {
  return PHASES[phase][event] ?? phase
}

/** True if a statement that is sent now would run outside the transaction. */
export function isOver(phase: Phase): boolean {
  return phase !== 'unknown' && phase !== 'open'
}

/**
 * - `free`: all statements pass.
 * - `revoked`: Holdfast has decided to commit or roll back. Statements that are queued behind the COMMIT or
 *   ROLLBACK are rejected, because they would autocommit.
 * - `ending-branch`: a branch of a two-phase commit is being ended, and only statements marked by
 *   branch-end.ts pass.
 * - `released-branch`: combines `revoked` and `ending-branch`, but also lets the library's ROLLBACK pass.
 */
export type Access = 'free' | 'revoked' | 'ending-branch' | 'released-branch'

export type AccessEvent = 'revoke' | 'restore' | 'end-branch' | 'branch-ended'

const ACCESS: Readonly<Record<Access, Partial<Record<AccessEvent, Access>>>> = {
  free: { revoke: 'revoked', 'end-branch': 'ending-branch' },
  revoked: { restore: 'free', 'end-branch': 'released-branch' },
  'ending-branch': { revoke: 'released-branch', 'branch-ended': 'free' },
  'released-branch': { restore: 'ending-branch', 'branch-ended': 'revoked' },
}

export function nextAccess(access: Access, event: AccessEvent): Access {
  return ACCESS[access][event] ?? access
}

export function isRevoked(access: Access): boolean {
  return access === 'revoked' || access === 'released-branch'
}

export function isEndingBranch(access: Access): boolean {
  return access === 'ending-branch' || access === 'released-branch'
}
