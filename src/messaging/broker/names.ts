import { createHash } from 'node:crypto'

/**
 * Encodes any text as a name that RabbitMQ and NATS accept. Letters, digits, `-`, `_` and the characters in
 * `keep` are unchanged. Every other UTF-8 byte becomes `=XX`. A name longer than `maxLength` is truncated and
 * ends in `~` and a hash of the text. Different texts get different names.
 *
 * Never change the encoding: servers store queues and streams under these names.
 */
export function encodeName(text: string, maxLength: number, keep = ''): string {
  let name = ''
  for (const byte of Buffer.from(text)) {
    const char = String.fromCharCode(byte)
    name +=
      /[A-Za-z0-9_-]/.test(char) || keep.includes(char)
        ? char
        : `=${byte.toString(16).toUpperCase().padStart(2, '0')}`
  }
  if (name.length <= maxLength) return name
  const hash = createHash('sha256').update(text).digest('hex').slice(0, 40)
  return `${name.slice(0, maxLength - hash.length - 1)}~${hash}`
}
