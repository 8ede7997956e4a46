export const FORMATS = ['jsonl', 'edn', 'porcupine', 'text', 'cobra', 'dbcop'] as const
export type Format = (typeof FORMATS)[number]

/**
 * Detects the format from the first bytes of a file. Returns undefined if no format matches.
 *
 * Porcupine's key-value logs are also EDN. They are recognized by a `:key` field and the operation name.
 */
export function detectFormat(head: Uint8Array): Format | undefined {
  // A Cobra log starts with the letter S and an 8-byte number, followed by the letter of the next record.
  if (head[0] === 0x53 && 'SWRC'.includes(String.fromCharCode(head[9] ?? 0x53))) {
    if (head.length >= 9 && head.subarray(0, 9).includes(0)) return 'cobra'
  }
  if (head.length >= 8 && head[6] === 0 && head[7] === 0) return 'dbcop'
  if (head.includes(0)) return 'cobra'
  const text = new TextDecoder()
    .decode(head)
    .replace(/^\uFEFF/, '')
    .trimStart()
  const first = text.split('\n', 1)[0] as string
  if (/^INFO\s/.test(text)) return 'porcupine'
  if (/^\{\s*:process \S+, :type :\w+, :f :(get|put|append), :key /.test(first)) return 'porcupine'
  if (/^(;|#|\(|\{\s*:|\[\s*(#|;|\{\s*:)|\{\s*\})/.test(text)) return 'edn'
  if (/^\{/.test(text)) {
    // An object with `type` or `process` is an event. dbcop writes one large object with other fields.
    if (/"type"\s*:\s*"(invoke|ok|fail|info)"|"process"\s*:/.test(first)) return 'jsonl'
    return /^\{[^\n]*"(id|params|data|sessions|history)"/.test(text) || first.trim() === '{'
      ? 'dbcop'
      : 'jsonl'
  }
  // A JSON array of events, with any layout.
  if (/^\[\s*\{/.test(text) && /"type"\s*:\s*"(invoke|ok|fail|info)"/.test(text)) return 'jsonl'
  // A JSON array of sessions, or dbcop's text notation: `[x:=1 y==2]`.
  if (/^\[\s*([[{\]]|[^\s[\]:=]+\s*(:=|==))/.test(text)) return 'dbcop'
  if (/^([rw]\s*\(|[rw]\s|-{3,}|={3,})/i.test(text)) return 'text'
  return undefined
}
