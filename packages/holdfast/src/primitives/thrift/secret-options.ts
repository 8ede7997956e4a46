/** Schemas of options whose values must not appear in an error message. */
import * as v from 'valibot'

export const pem = v.custom<string | Buffer>(
  (value) => (typeof value === 'string' || Buffer.isBuffer(value)) && value.includes('-----BEGIN '),
  'must be the content of a PEM file, as a string or a Buffer',
)

export function token(lengthMin: number) {
  return v.custom<string>(
    (value) => typeof value === 'string' && value.length >= lengthMin && value.length <= 1_000,
    `must be a string of ${lengthMin} to 1000 characters`,
  )
}
