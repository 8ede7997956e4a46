const MAX_DEPTH = 6

/**
 * Returns the host and port of a failed connection. They come from Node's socket error, which a library may
 * have wrapped several times.
 */
export function addressIn(error: unknown): string | undefined {
  let inner = error
  for (let depth = 0; inner !== undefined && depth < MAX_DEPTH; depth++) {
    const { hostname, address, host, port, errors, meta, original, driverError, cause } = Object(inner)
    const name = hostname ?? address ?? host
    if (typeof name === 'string') return port === undefined ? name : `${name}:${port}`
    // If a host has several addresses, `errors` has one error for each.
    inner = errors?.[0] ?? meta?.driverAdapterError ?? driverError ?? original ?? cause
  }
  return undefined
}
