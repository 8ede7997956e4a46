import { randomUUID } from 'node:crypto'
import { hostname } from 'node:os'

/** Differs for each start of a process. */
const PROCESS = randomUUID().slice(0, 13)
let owners = 0

/** The longest label of an owner; the stored name is longer. */
export const OWNER_LABEL_MAX = 150

/**
 * Returns a new owner that no other part or process has, even if all of them are configured with the same label. The
 * default label is host and process id, so that an operator who reads the table knows where to look.
 */
export function uniqueOwner(label = `${hostname().slice(0, 60)}:${process.pid}`): string {
  owners++
  return `${label}:${owners}:${PROCESS}`
}

/**
 * Returns the owner with this label in this process. Calls in one process mean the same owner, so that a call without a
 * reply can be repeated. Another process with the same label is another owner. Stored owners are returned unchanged.
 */
export function ownerInProcess(label: string): string {
  return label.endsWith(`:${PROCESS}`) ? label : `${label}:${PROCESS}`
}
