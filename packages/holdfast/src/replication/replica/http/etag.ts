import { type IfMatch, parseIfMatch } from '../../../concurrency/optimistic/etag.ts'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { checkArguments, isText } from '../../../core/validation/arguments.ts'
import type { FoundRecord } from '../read.ts'

/** The state of the record that a client has seen. */
type ContextCondition =
  | { readonly kind: 'absent' }
  /** The header is `*`. It matches any version, but the record must exist. */
  | { readonly kind: 'any' }
  | { readonly kind: 'context'; readonly context: string }

/** Returns the ETag for the result of a read or write. Clients must treat it as opaque. */
export function etagOf(read: { readonly context: string }): string {
  checkArguments('etagOf', isText('context', read?.context))
  return `"${read.context}"`
}

/**
 * Reads the context in `If-Match` or `Replica-Context`, even if a compressing proxy has changed the tag.
 * @throws PAYLOAD_INVALID if the header is neither `*` nor one entity tag
 */
export function readIfMatch(header: string | undefined): ContextCondition {
  const condition = parseIfMatch(header)
  if (condition.kind !== 'tags') return condition
  const [tag, ...others] = condition.tags
  if (tag === undefined || others.length > 0) {
    throw new HoldfastError('PAYLOAD_INVALID', {
      subject: 'If-Match',
      issues: [{ path: '$', message: 'must be one entity tag' }],
    })
  }
  return { kind: 'context', context: tag.value }
}

/** Returns whether the record exists and the header contains `*` or the record's current tag. */
export function matches(condition: IfMatch, { exists, context }: FoundRecord): boolean {
  if (!exists || condition.kind === 'absent') return false
  return condition.kind === 'any' || condition.tags.some(({ value }) => value === context)
}
