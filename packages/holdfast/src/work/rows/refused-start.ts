/** The column `input` of an item whose requested start was refused. See start-requests.ts. */

export interface RefusedStart {
  /** The input as the caller wrote it. No schema has accepted it. */
  readonly json: string | null
  /** The requested id, if it belongs to another item. */
  readonly takenId?: string
  /** The caller's options that a definition can refuse. */
  readonly options: { readonly id?: string | undefined; readonly delayMs?: number | undefined }
}

/** The codec escapes this key in the application's objects, so no real input begins like this. */
export const REFUSED_START_PREFIX = '{"$holdfast":"refused start","value":'

export function encodeRefusedStart(refused: RefusedStart): string {
  return `${REFUSED_START_PREFIX}${JSON.stringify(refused)}}`
}

export function readRefusedStart(input: string | null): RefusedStart | undefined {
  return input?.startsWith(REFUSED_START_PREFIX) ? JSON.parse(input).value : undefined
}
