/**
 * Parses the JSON header that an adapter adds to each message. Returns an object without fields if the header
 * is missing or invalid, as in messages from other programs.
 */
export function parseEnvelope<Fields extends object>(header: unknown): Partial<Fields> {
  try {
    return Object(JSON.parse(String(header))) as Partial<Fields>
  } catch {
    return {}
  }
}
