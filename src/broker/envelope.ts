/** Returns the fields of an adapter's own header, or no fields if another program wrote the message. Never throws. */
export function parseEnvelope<Fields extends object>(header: unknown): Partial<Fields> {
  try {
    return Object(JSON.parse(String(header))) as Partial<Fields>
  } catch {
    return {}
  }
}
