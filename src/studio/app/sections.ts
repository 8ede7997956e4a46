import type { Overview } from '../../admin/model.ts'

/** The navigation entries. The shortcut is `g` followed by `key`. `icon` is an SVG path in a 16 by 16 box. */
export const SECTIONS = [
  { view: 'overview', title: 'Overview', key: 'n', icon: 'M1.5 8h3l2-5 3 10 2-5h3' },
  {
    view: 'work',
    title: 'Jobs',
    key: 's',
    icon: 'M2 2h4v4H2zM10 10h4v4h-4zM4 6v4a2 2 0 0 0 2 2h4',
  },
  {
    view: 'schedules',
    title: 'Schedules',
    key: 'c',
    icon: 'M8 14A6 6 0 1 0 8 2a6 6 0 0 0 0 12zM8 5v3l2 2',
  },
  { view: 'outbox', title: 'Outbox and queue', key: 'o', icon: 'M2 9.5v4h12v-4M8 10V2.5M5 5.5l3-3 3 3' },
  { view: 'dead-letters', title: 'Dead letters', key: 'd', icon: 'M2 3.5h12v9H2zM2 4l6 5 6-5' },
  { view: 'locks', title: 'Locks and leases', key: 'l', icon: 'M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2' },
  { view: 'two-phase', title: 'Two-phase', key: 't', icon: 'M1 8.5l3 3 6-7M8 11l.5.5 6-7' },
  { view: 'replicas', title: 'Replicas', key: 'r', icon: 'M6 6h8v8H6zM3.5 10H2V2h8v1.5' },
  { view: 'audit', title: 'Audit log', key: 'a', icon: 'M3 2h10v12H3zM6 6h4M6 9.5h4' },
] as const

type Uses = Pick<Overview, 'usesSagas' | 'usesMessages' | 'usesLocks' | 'usesTwoPhase' | 'usesReplicas'>

let uses: Partial<Uses> = {}

export function setUses(value: Partial<Uses> = {}): void {
  uses = value
}

const NEEDS: Readonly<Record<string, keyof Uses>> = {
  outbox: 'usesMessages',
  'dead-letters': 'usesMessages',
  locks: 'usesLocks',
  'two-phase': 'usesTwoPhase',
  replicas: 'usesReplicas',
}

/**
 * False for the section of a feature that this store has never used. The section can still be opened by its
 * URL.
 */
export function isUsed(view: string): boolean {
  const needed = NEEDS[view]
  return needed === undefined || uses[needed] === true
}

/** Returns the title of a section. A store that has only jobs never shows the word "saga". */
export function titleOf(view: string): string | undefined {
  return view === 'work' && uses.usesSagas
    ? 'Jobs and sagas'
    : SECTIONS.find((section) => section.view === view)?.title
}
