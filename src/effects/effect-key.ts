import { type Check, isName } from '../core/options.ts'

/** Names an effect: what was done (`id`) for whom (`scope`), and which part of it (`phase`, empty for the whole). */
export interface EffectKey {
  /** At most 200 characters. */
  readonly scope: string
  /** At most 400 characters. */
  readonly id: string
  /** At most 160 characters. */
  readonly phase?: string
}

/**
 * Limits of the effect table's primary key, in characters. MariaDB and MySQL refuse an index entry above 3,072 bytes and
 * count 4 bytes per character, so the three limits together must not exceed 768.
 */
export const EFFECT_KEY_MAX = { scope: 200, id: 400, phase: 160 } as const

export function isEffectScope(scope: unknown): Check {
  return isName('scope', scope, EFFECT_KEY_MAX.scope)
}

export function isEffectId(name: string, id: unknown): Check {
  return isName(name, id, EFFECT_KEY_MAX.id)
}

export function isEffectPhase(phase: unknown): Check {
  return phase === undefined || phase === '' || isName('phase', phase, EFFECT_KEY_MAX.phase)
}
