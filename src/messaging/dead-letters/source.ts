const PREFIX = 'outbox/'

/** Returns `outbox/<name>`. This is the scope of the outbox's leases and the `source` of its dead letters. */
export function outboxSource(name: string): string {
  return PREFIX + name
}

/** Returns the outbox of a dead letter, or undefined if the dead letter is from an inbox. */
export function outboxOf(source: string): string | undefined {
  return source.startsWith(PREFIX) ? source.slice(PREFIX.length) : undefined
}
