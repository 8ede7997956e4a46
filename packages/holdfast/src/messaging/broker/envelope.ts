/** Parses the adapter's JSON header. Never throws, because messages from other programs lack this header. */
export function parseEnvelope<Fields extends object>(header: unknown): Partial<Fields> {
  try {
    return Object(JSON.parse(String(header))) as Partial<Fields>
  } catch {
    return {}
  }
}
