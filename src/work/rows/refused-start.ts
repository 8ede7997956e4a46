/**
 * SQL, Python and a parent saga can ask for a start that the definition rejects. An item is still created, so that it
 * can fail visibly. This is the content of its column `input`. See start-requests.ts and saga/child.ts.
 */
import { sql } from '../../store/sql/sql.ts'

export interface RefusedStart {
  /** The input as the caller wrote it. No schema has accepted it. */
  readonly json: string | null
  /** True if `json` comes from Holdfast's codec, because the item is a child. */
  readonly isEncoded?: boolean
  /** The requested id, if it belongs to another item. */
  readonly takenId?: string
  /** How many processes have died while they validated the input. Only an operator's retry validates it again. */
  readonly deaths?: number
  /**
   * The options of the request that a definition can reject. They are checked again if an operator retries
   * the item.
   */
  readonly options: {
    readonly id?: string | undefined
    readonly delayMs?: number | undefined
    readonly priority?: number | undefined
  }
}

/**
 * Marks the input of a rejected start request. The codec escapes the key `$holdfast` in the application's
 * objects, so no real input begins like this.
 */
export const REFUSED_START_PREFIX = '{"$holdfast":"refused start","value":'

/** Matches the rows of `work` with such an input. */
export const IS_REFUSED_START = sql`
  substr(coalesce(input, ''), 1, ${sql.raw(String(REFUSED_START_PREFIX.length))}) = ${REFUSED_START_PREFIX}`

export function encodeRefusedStart(refused: RefusedStart): string {
  return `${REFUSED_START_PREFIX}${JSON.stringify(refused)}}`
}

export function readRefusedStart(input: string | null): RefusedStart | undefined {
  return input?.startsWith(REFUSED_START_PREFIX) ? JSON.parse(input).value : undefined
}
