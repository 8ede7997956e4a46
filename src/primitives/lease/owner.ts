import { randomUUID } from 'node:crypto'
import { hostname } from 'node:os'

let id: string | undefined
let owners = 0

/**
 * A random id for this run of the process. It is created on first use, because some runtimes forbid
 * generating random values while modules load.
 */
function processId(): string {
  id ??= randomUUID().slice(0, 13)
  return id
}

/** The maximum length of an owner's label. The stored name adds a suffix to the label. */
export const OWNER_LABEL_MAX = 150

/**
 * Returns a unique owner name, even if other workers or processes use the same label. The default label
 * contains the host and the process id, so that an operator can find the process.
 */
export function uniqueOwner(label = `${hostname().slice(0, 60)}:${process.pid}`): string {
  owners++
  return `${label}:${owners}:${processId()}`
}

/**
 * Appends the id of this process to a label, unless it is already there. The result does not change within a
 * process, so a retried request has the same owner.
 */
export function ownerInProcess(label: string): string {
  return label.endsWith(`:${processId()}`) ? label : `${label}:${processId()}`
}
