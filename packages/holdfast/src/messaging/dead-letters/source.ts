const PREFIX = 'outbox/'

/** Returns `outbox/<name>`. This is the scope of the outbox's leases and the `source` of its dead letters. */
export function outboxSource(name: string): string {
  return PREFIX + name
}

/** Returns `inbox/<group>`. This is the `source` of a consumer's dead letters, and the `scope` of its other rows. */
export function inboxSource(group: string): string {
  return `inbox/${group}`
}

/** Returns the scope of a consumer's leases. */
export function consumerScope({ group, topic }: { readonly group: string; readonly topic: string }): string {
  return `${inboxSource(group)}/${topic}`
}

/** Returns the outbox of a dead letter, or undefined if the dead letter is from an inbox. */
export function outboxOf(source: string): string | undefined {
  return source.startsWith(PREFIX) ? source.slice(PREFIX.length) : undefined
}
