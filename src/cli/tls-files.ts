import { createSecureContext } from 'node:tls'
import { usageError } from './cli-error.ts'
import { readText } from './read-text.ts'

/** The contents of PEM files. Without `ca`, the client trusts Node's default authorities. */
export type TlsFiles = Readonly<Record<'ca' | 'cert' | 'key', string | undefined>>

const PARAMETERS = ['caFile', 'certFile', 'keyFile']

/**
 * Reads the PEM files given in a URL's query string. `named` is the name of the option that has the URL, for
 * error messages.
 * @throws CliError for a misspelled parameter or an empty file, because ignoring either would silently change
 *   which certificates are trusted
 */
export function readTlsFiles(query: string | undefined, named: string): TlsFiles {
  const parameters = new URLSearchParams(query)
  if ([...parameters.keys()].some((name) => !PARAMETERS.includes(name)))
    throw usageError(`${named} accepts only the parameters caFile, certFile and keyFile`)
  if (parameters.has('certFile') !== parameters.has('keyFile'))
    throw usageError(`${named} needs certFile and keyFile together`)
  const [ca, cert, key] = PARAMETERS.map((name) => {
    const path = parameters.get(name)
    const text = path === null ? undefined : readText(path)
    if (text?.includes('-----BEGIN ') === false) throw usageError(`${name} in ${named} is not a PEM file`)
    return text
  })
  try {
    createSecureContext({ cert, key })
  } catch (cause) {
    throw usageError(`keyFile in ${named} is encrypted, or does not match certFile`, { cause })
  }
  return { ca, cert, key }
}
