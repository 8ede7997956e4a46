/** Schemas of options whose values must not appear in an error message. */
import * as v from 'valibot'

export const pem = v.custom<string | Buffer>(
  (value) => (typeof value === 'string' || Buffer.isBuffer(value)) && value.includes('-----BEGIN '),
  'must be the content of a PEM file, as a string or a Buffer',
)

/**
 * A token must be printable ASCII without leading or trailing spaces, so that it survives in an HTTP header.
 */
const TOKEN = /^(?! )[ -~]+(?<! )$/
const LENGTH_MAX = 1_000

function isToken(value: unknown, lengthMin: number, lengthMax = LENGTH_MAX): boolean {
  return (
    typeof value === 'string' && value.length >= lengthMin && value.length <= lengthMax && TOKEN.test(value)
  )
}

function describeToken(lengthMin: number, lengthMax = LENGTH_MAX): string {
  return `a string of ${lengthMin} to ${lengthMax} characters of printable ASCII, without a line break or a space at an end`
}

export function token(lengthMin: number, lengthMax = LENGTH_MAX) {
  return v.custom<string>(
    (value) => isToken(value, lengthMin, lengthMax),
    `must be ${describeToken(lengthMin, lengthMax)}`,
  )
}

/**
 * Opens a server to everyone who reaches its port. It cannot be mistaken for a real token, because it is too
 * short.
 */
export const UNAUTHENTICATED = 'unauthenticated'

/**
 * The token that a server accepts, or several during a rotation. The type allows `undefined`, so that an
 * environment variable can be passed directly, but that value is rejected: a missing secret must not open a
 * server.
 */
export const acceptedTokens = v.custom<string | readonly string[] | undefined>(
  (value) => {
    const all = [value].flat()
    return value === UNAUTHENTICATED || (all.length > 0 && all.every((one) => isToken(one, 16)))
  },
  ({ input }) =>
    input === undefined || input === null
      ? `is missing; pass a secret of at least 16 characters, or "${UNAUTHENTICATED}" to admit every process of this machine`
      : `must be ${describeToken(16)}, or a list of such strings`,
)
