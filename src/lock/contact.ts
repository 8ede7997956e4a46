/**
 * Receives the result of each request and renewal of one lock, in place of the log. `acquire` and the keeper retry by
 * themselves, so a background part that waits for a lock or holds it would otherwise not notice an outage.
 */
export interface Contact {
  succeeded(): void
  failed(error: unknown): void
}

/** The private option of `acquire` that takes a `Contact`. */
export const CONTACT = Symbol('contact')
