import { HoldfastError } from '../../core/errors/errors.ts'

/** Returns the error for an encoded state that is invalid at the JSON path `path`. */
export function malformedState(
  subject: string,
  path: string,
  message: string,
): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', { subject, issues: [{ path, message }] })
}

/** @throws PAYLOAD_INVALID unless `json` is an array of arrays with `width` items each */
export function readTuples(subject: string, json: unknown, width: number, path = '$'): unknown[][] {
  if (!Array.isArray(json)) throw malformedState(subject, path, 'must be a list')
  for (const [i, tuple] of json.entries())
    if (!Array.isArray(tuple) || tuple.length !== width)
      throw malformedState(subject, `${path}[${i}]`, `must be a list of ${width} items`)
  return json
}

/** @throws PAYLOAD_INVALID unless `json` is an array of pairs */
export function readPairs(subject: string, json: unknown, path = '$'): [unknown, unknown][] {
  return readTuples(subject, json, 2, path) as [unknown, unknown][]
}

/** @throws PAYLOAD_INVALID unless `json` is an object with exactly the fields in `names` */
export function readExactFields<Name extends string>(
  subject: string,
  json: unknown,
  names: readonly Name[],
): Readonly<Record<Name, unknown>> {
  if (typeof json !== 'object' || json === null || Array.isArray(json))
    throw malformedState(subject, '$', 'must be an object')
  const given = Object.keys(json)
  for (const name of names)
    if (!given.includes(name)) throw malformedState(subject, `$.${name}`, 'is missing')
  for (const name of given)
    if (!names.includes(name as Name)) throw malformedState(subject, `$.${name}`, 'is not a known field')
  return json as Record<Name, unknown>
}
