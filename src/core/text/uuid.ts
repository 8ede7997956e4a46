import { createHash } from 'node:crypto'

/** Returns the same UUID for the same text, as the Python package does. */
export function hashToUuid(text: string): string {
  return toUuid(createHash('sha256').update(text).digest())
}

/** Formats the bytes as a version 8 UUID (RFC 9562). */
export function toUuid(bytes: Buffer): string {
  bytes[6] = ((bytes[6] as number) & 0x0f) | 0x80
  bytes[8] = ((bytes[8] as number) & 0x3f) | 0x80
  const hex = bytes.toString('hex')
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20, 32)}`
}
