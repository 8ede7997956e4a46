import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorText, HoldfastError, readTextFile } from 'holdfast/internal'

/** Maps the id of each accepted finding or coverage gap to the user's reason why it should not fail the build. */
export type Accepted = ReadonlyMap<string, string>

export const ACCEPTED_FILE = 'accepted.json'

/**
 * Reads the findings that the user has accepted, from the folder of the race files.
 * @throws CONFIG_INVALID if the file is malformed, or an entry has no reason
 */
export function readAccepted(folder: string): Accepted {
  const file = join(folder, ACCEPTED_FILE)
  const invalid = (...problems: string[]): Error =>
    new HoldfastError('CONFIG_INVALID', { subject: file, problems })
  if (!existsSync(file)) return new Map()
  let given: unknown
  try {
    given = JSON.parse(readTextFile(file))
  } catch (error) {
    throw invalid(errorText(error))
  }
  if (typeof given !== 'object' || given === null || Array.isArray(given))
    throw invalid('the file must hold an object such as { "ID": "why the finding is harmless" }')
  const entries = Object.entries(given)
  const bare = entries.filter(([, reason]) => typeof reason !== 'string' || reason.trim() === '')
  if (bare.length > 0) throw invalid(...bare.map(([id]) => `"${id}" needs a reason`))
  return new Map(entries)
}

/** Adds ids to the file, and returns all its entries. An id that is already in the file keeps its reason. */
export function addAccepted(folder: string, ids: readonly string[], reason: string): Accepted {
  const all = new Map(readAccepted(folder))
  for (const id of ids) if (!all.has(id)) all.set(id, reason)
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, ACCEPTED_FILE), `${JSON.stringify(Object.fromEntries(all), undefined, 2)}\n`)
  return all
}
