import { checkArguments, isText } from 'holdfast/internal'

/** Isolation and consistency levels, weakest first. `docs/explanation/anomalies.md` defines them. */
export const LEVELS = [
  'read-uncommitted',
  'read-committed',
  'read-atomic',
  'causal',
  'snapshot-isolation',
  'repeatable-read',
  'serializable',
  'strong-session-snapshot-isolation',
  'strong-snapshot-isolation',
  'strong-session-serializable',
  'strict-serializable',
] as const
export type Level = (typeof LEVELS)[number]

/** The names that Adya and Jepsen's tools use for the levels. */
const ALIASES: ReadonlyMap<string, Level> = new Map([
  ['pl-1', 'read-uncommitted'],
  ['pl-2', 'read-committed'],
  ['causal-cerone', 'causal'],
  ['pl-si', 'snapshot-isolation'],
  ['pl-2.99', 'repeatable-read'],
  ['pl-3', 'serializable'],
  ['conflict-serializable', 'serializable'],
  ['pl-ss', 'strict-serializable'],
  ['strong-serializable', 'strict-serializable'],
])

/** Looks up a level. Accepts aliases and other spellings: `PL-3`, `READ_COMMITTED`, `:snapshot-isolation`. */
export function levelNamed(name: string): Level | undefined {
  checkArguments('levelNamed', isText('name', name))
  const plain = name.toLowerCase().replace(/^:/, '').replaceAll('_', '-')
  return LEVELS.find((level) => level === plain) ?? ALIASES.get(plain)
}

export interface LevelRules {
  /** The forbidden anomalies that are not cycles. */
  readonly findings: readonly string[]
  /** The forbidden types of cycles (see `cycles.ts`). */
  readonly cycles: readonly string[]
  /** Selects the algorithm: a cycle search (`dependencies`, `snapshot`) or the axiom of the named level. */
  readonly method: 'dependencies' | 'snapshot' | 'read-committed' | 'read-atomic' | 'causal'
  /**
   * Whether the transactions of a session must take effect in their order. `by-definition` requires this only
   * if the history's `definition` is `axiomatic`.
   */
  readonly session: boolean | 'by-definition'
  readonly realTime: boolean
}

/** Forbidden at every level. `internal` means that a transaction did not see its own write. */
const NEVER = ['garbage', 'duplicate', 'internal']
const COMMITTED = [...NEVER, 'G1a', 'G1b', 'future-read', 'incompatible-order']
const ATOMIC = [...COMMITTED, 'non-repeatable-read']
const UPDATES = [...ATOMIC, 'lost-update']
const G1 = ['G0', 'G1c']
const SNAPSHOT = [...G1, 'G-single', 'G-nonadjacent']
const ALL = [...SNAPSHOT, 'G2-item']

export const LEVEL_RULES: Readonly<Record<Level, LevelRules>> = {
  'read-uncommitted': {
    findings: NEVER,
    cycles: ['G0'],
    method: 'dependencies',
    session: false,
    realTime: false,
  },
  'read-committed': {
    findings: COMMITTED,
    cycles: G1,
    method: 'read-committed',
    session: 'by-definition',
    realTime: false,
  },
  'read-atomic': {
    findings: ATOMIC,
    cycles: G1,
    method: 'read-atomic',
    session: 'by-definition',
    realTime: false,
  },
  causal: { findings: ATOMIC, cycles: G1, method: 'causal', session: true, realTime: false },
  'snapshot-isolation': {
    findings: UPDATES,
    cycles: SNAPSHOT,
    method: 'snapshot',
    session: 'by-definition',
    realTime: false,
  },
  'repeatable-read': {
    findings: UPDATES,
    cycles: ALL,
    method: 'dependencies',
    session: 'by-definition',
    realTime: false,
  },
  serializable: {
    findings: UPDATES,
    cycles: ALL,
    method: 'dependencies',
    session: 'by-definition',
    realTime: false,
  },
  'strong-session-snapshot-isolation': {
    findings: UPDATES,
    cycles: SNAPSHOT,
    method: 'snapshot',
    session: true,
    realTime: false,
  },
  'strong-snapshot-isolation': {
    findings: UPDATES,
    cycles: SNAPSHOT,
    method: 'snapshot',
    session: true,
    realTime: true,
  },
  'strong-session-serializable': {
    findings: UPDATES,
    cycles: ALL,
    method: 'dependencies',
    session: true,
    realTime: false,
  },
  'strict-serializable': {
    findings: UPDATES,
    cycles: ALL,
    method: 'dependencies',
    session: true,
    realTime: true,
  },
}
