import type { Relation, Relations } from './relations.ts'
import { maskLiterals } from './sql-text.ts'
import { BEFORE_PARENTHESIS, CLOCK_TEXTS, ORDER_WORDS, PURE_FUNCTIONS, WRITING_WORDS } from './sql-words.ts'

/**
 * The effect of a statement on other tasks, inferred from its SQL text and the catalog.
 * - `opaque`: this statement and all later statements on its connection cannot be analyzed.
 * - `global`: it may affect any other statement, so the whole schedule cannot be analyzed.
 */
export type StatementEffect =
  | { readonly kind: 'begin' | 'end' | 'nothing' | 'opaque' | 'global' }
  | { readonly kind: 'access'; readonly reads: readonly string[]; readonly locks: readonly string[] }

/**
 * Matches a plain BEGIN, or a BEGIN with READ COMMITTED. Higher isolation levels are not analyzed, because
 * unrelated commits can change the result of a statement there.
 */
const BEGIN =
  /^(begin|start\s+transaction)(\s+(work|transaction))?(\s+isolation\s+level\s+read\s+committed)?(\s+read\s+write)?$/i
const END = /^(commit|end|rollback|abort)(\s+(work|transaction))?$/i
const ACCESS = /^(select|insert|update|delete|values)\b/i
/** Statements that may change the state of their connection, but not the schema. */
const SESSION = /^(begin|start|commit|end|rollback|abort|set|show|reset|with|merge)\b/i
/** Matches SQL that is too hard to analyze, such as dollar quotes, nested comments or `regclass` casts. */
const TRICKY = /\\|\be'|\bu&|\$[a-z_]*\$|\/\*[\s\S]*\/\*|"[^"]*(--|\/\*|')[^"]*"|\breg[a-z]+\b|;\s*\S/i
const CLOCK_VALUE = new RegExp(String.raw`^\s*(${CLOCK_TEXTS})\s*$`, 'i')
const CLOCK_LITERAL = new RegExp(String.raw`'\s*(${CLOCK_TEXTS})\s*'`, 'i')

const PURE = new Set(PURE_FUNCTIONS)

/** Classifies a statement. Unrecognized statements are `opaque` or `global`. */
export function classifyStatement(
  text: string,
  values: readonly unknown[],
  relations: Relations,
): StatementEffect {
  const whole = text.replace(/[\s;]+$/, '').trim()
  if (BEGIN.test(whole)) return { kind: 'begin' }
  if (END.test(whole)) return { kind: 'end' }
  if (/^(savepoint|release)\b/i.test(whole)) return { kind: 'nothing' }
  if (readsClock(whole, values)) return { kind: 'global' }
  if (!ACCESS.test(whole)) return { kind: SESSION.test(whole) && !/;/.test(whole) ? 'opaque' : 'global' }
  if (TRICKY.test(whole)) return { kind: /;\s*\S|\$[a-z_]*\$/i.test(whole) ? 'global' : 'opaque' }
  const words = wordsOf(maskLiterals(whole))
  if (words.some((word) => ORDER_WORDS.has(word))) return { kind: 'global' }
  if (!isKnown(words, relations)) return { kind: 'opaque' }
  const reads = [...new Set(words)].filter((word) => relations.has(word))
  const named = relationsOf(reads, relations)
  const written = words.some((word) => WRITING_WORDS.has(word)) ? named : []
  const changed = relationsOf(
    written.flatMap(({ changes }) => changes),
    relations,
  )
  if ([...named, ...changed].some(({ opaque }) => opaque)) return { kind: 'opaque' }
  if (changed.some(({ clock }) => clock)) return { kind: 'global' }
  return { kind: 'access', reads, locks: written.flatMap(({ writes }) => writes) }
}

function relationsOf(names: readonly string[], relations: Relations): Relation[] {
  return names.flatMap((name) => relations.get(name) ?? [])
}

function readsClock(text: string, values: readonly unknown[]): boolean {
  return (
    values.some((value) => typeof value === 'string' && CLOCK_VALUE.test(value)) || CLOCK_LITERAL.test(text)
  )
}

/** Splits SQL into lowercase tokens and removes the quotes from identifiers. */
function wordsOf(text: string): string[] {
  const words = text.match(/"(?:[^"]|"")*"|[\p{L}_][\p{L}\p{N}_$]*|\S/gu) ?? []
  return words.map((word) =>
    (word.length > 2 && word.startsWith('"') ? word.slice(1, -1) : word).toLowerCase(),
  )
}

/** True if the statement calls only known functions and uses only tables that are in the catalog. */
function isKnown(words: readonly string[], relations: Relations): boolean {
  return words.every((word, at) => {
    if (word.startsWith('pg_') || word === 'information_schema' || word === 'nowait') return false
    if (words[at + 1] === '(' && /^[\p{L}_]/u.test(word))
      return BEFORE_PARENTHESIS.has(word) || PURE.has(word) || (relations.has(word) && words.includes('into'))
    const names = /^(from|into|join)$/.test(word) || (word === 'update' && at === 0)
    return !names || words[at + 1] === '(' || relations.has(tableAt(words, at + 1))
  })
}

function tableAt(words: readonly string[], at: number): string {
  const start = words[at] === 'only' ? at + 1 : at
  return (words[start + 1] === '.' ? words[start + 2] : words[start]) ?? ''
}
