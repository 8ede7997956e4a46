import type { DialectName } from './dialect.ts'
import { stripQuoted } from './strip-quoted.ts'

/** A statement that begins or ends a transaction or a savepoint. */
export interface Control {
  readonly kind: 'begin' | 'commit' | 'rollback' | 'savepoint' | 'release' | 'rollback-to'
  /** The name of the savepoint. */
  readonly name?: string | undefined
  /** True if more commands follow or precede this one, as in `commit; begin` or `commit and chain`. */
  readonly hasMore?: boolean
  /** Set if one of the following commands is COMMIT or ROLLBACK. */
  readonly endsLater?: true
}

const KINDS: readonly (readonly [Control['kind'], RegExp])[] = [
  ['begin', /^\s*(?:begin|start\s+transaction)\b/i],
  ['commit', /^\s*(?:commit(?!\s+prepared)|end|prepare\s+transaction)\b/i],
  ['rollback-to', /^\s*rollback(?:\s+(?:work|transaction))?\s+to\b(?:\s+savepoint\b)?\W*([\w-]*)/i],
  ['rollback', /^\s*(?:rollback(?!\s+prepared)|abort)\b/i],
  ['savepoint', /^\s*savepoint\b\W*([\w-]*)/i],
  ['release', /^\s*release\b(?:\s+savepoint\b)?\W*([\w-]*)/i],
]
const CANDIDATE = /^\s*(?:begin|start|commit|end|prepare|rollback|abort|savepoint|release|--|\/\*)|;\s*\S/i
const WITH_BODY = /^\s*create\b[^;]*\b(?:trigger|function|procedure)\b/i

/** A fast path for the statements that libraries send in every transaction. */
const USUAL = new Map<string, Control>(
  (['begin', 'commit'] as const).flatMap((kind) =>
    [kind, kind.toUpperCase(), `${kind.toUpperCase()};`].map((text) => [text, { kind }] as const),
  ),
)

/** Returns the first statement in `text` that begins or ends a transaction or savepoint, if there is any. */
export function controlOf(text: unknown, dialect: DialectName): Control | undefined {
  if (typeof text !== 'string' || !CANDIDATE.test(text)) return undefined
  const usual = USUAL.get(text)
  if (usual !== undefined) return usual
  const bare = /--|\/\*|;\s*\S/.test(text) ? stripQuoted(text, dialect) : text
  if (WITH_BODY.test(bare)) return undefined
  const statements = bare.split(';').filter((statement) => statement.trim() !== '')
  const hasMore = statements.length > 1 || /\band\s+chain\b/i.test(bare)
  for (const [i, statement] of statements.entries()) {
    for (const [kind, pattern] of KINDS) {
      const match = pattern.exec(statement)
      if (match === null) continue
      const endsLater = statements.slice(i + 1).some((later) => endsTransaction(controlOf(later, dialect)))
      return { kind, name: match[1]?.toLowerCase(), hasMore, ...(endsLater && { endsLater }) }
    }
  }
  return undefined
}

export function endsTransaction(control: Control | undefined): boolean {
  return control?.kind === 'commit' || control?.kind === 'rollback' || control?.endsLater === true
}

/** Returns whether a statement produces rows. Some drivers have separate methods for rows and row counts. */
export function returnsRows(text: string, dialect: DialectName): boolean {
  if (/^\s*insert\b/.test(text) && !/returning/i.test(text)) return false
  const bare = stripQuoted(text, dialect).trimStart()
  if (/\breturning\b/i.test(bare)) return true
  if (/^with\b/i.test(bare))
    return !/\b(?:insert\s+(?:or|into)|replace\s+into|(?<!(?:for|key)\s+)update|delete\s+from)\b/i.test(bare)
  return /^(?:select|values|pragma|explain|show)\b/i.test(bare)
}
