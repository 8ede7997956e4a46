/**
 * Builds and parses the two texts that identify a consumer's rows.
 *
 * - Its *source* is `inbox/<group>`. Rows with a source have the topic in another column.
 * - Its *scope* is `inbox/<group>/<topic>`, for leases, pauses and history. There, `/` and `%` in the names are escaped as in a
 *   URL. A scope thus has exactly three parts, and differs from every `<scope>/members`.
 *
 * consumer-id-sql.ts builds the same texts in SQL. It is a file of its own, because the studio's browser app imports this one.
 */

export interface ConsumerId {
  readonly group: string
  readonly topic: string
}

const PREFIX = 'inbox/'

export function inboxSource(group: string): string {
  return PREFIX + group
}

export function isInboxSource(source: string): boolean {
  return source.startsWith(PREFIX)
}

export function groupOfSource(source: string): string {
  return source.slice(PREFIX.length)
}

export function consumerScope({ group, topic }: ConsumerId): string {
  return `${PREFIX}${escapePart(group)}/${escapePart(topic)}`
}

export function scopeOfSource(source: string, topic: string): string {
  return consumerScope({ group: groupOfSource(source), topic })
}

/** Returns undefined if the scope does not belong to a consumer. */
export function parseConsumerScope(scope: string): ConsumerId | undefined {
  const [, group, topic] = /^inbox\/([^/]+)\/([^/]+)$/.exec(scope) ?? []
  if (group === undefined || topic === undefined) return undefined
  return { group: unescapePart(group), topic: unescapePart(topic) }
}

/** Escapes a group or topic name for use in a scope. */
export function escapePart(name: string): string {
  return name.replaceAll('%', '%25').replaceAll('/', '%2F')
}

function unescapePart(part: string): string {
  return part.replaceAll('%2F', '/').replaceAll('%25', '%')
}
