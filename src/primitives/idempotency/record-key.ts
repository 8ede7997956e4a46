/**
 * Identifies an idempotency record by its consumer (`scope`), its operation (`id`) and an optional `phase`.
 */
export interface IdempotencyRecordKey {
  /** The consumer or other component that writes the idempotency record. At most 200 characters. */
  readonly scope: string
  /** The id of the operation, such as a message id. At most 400 characters. */
  readonly id: string
  /** Distinguishes several idempotency records with the same id. At most 160 characters. */
  readonly phase?: string
}

/**
 * Limits of the idempotency record table's primary key, in characters. MariaDB and MySQL reject an index
 * entry above 3,072 bytes and count 4 bytes per character, so the three limits together must not exceed 768.
 */
export const IDEMPOTENCY_RECORD_KEY_MAX = { scope: 200, id: 400, phase: 160 } as const

/**
 * The scopes of `once` and of `idempotent`. They differ, so that a client cannot send a key that collides
 * with one of the server's. The caller's own scope is the `phase`.
 */
export const ONCE_SCOPES = { server: 'once', client: 'request' } as const

/** Replaces a result that an operator has erased. */
export const ERASED_RESULT = '!erased'
