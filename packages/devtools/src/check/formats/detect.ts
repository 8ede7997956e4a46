export const FORMATS = ['jsonl', 'edn', 'porcupine', 'text'] as const
export type Format = (typeof FORMATS)[number]

/**
 * Detects the format from the first bytes of a file. Returns undefined if no format matches.
 *
 * Porcupine's key-value logs are also EDN. They are recognized by a `:key` field and the operation name.
 */
export function detectFormat(head: Uint8Array): Format | undefined {
  if (head.includes(0)) return undefined
  const text = new TextDecoder()
    .decode(head)
    .replace(/^\uFEFF/, '')
    .trimStart()
  const first = text.split('\n', 1)[0] as string
  if (/^INFO\s/.test(text)) return 'porcupine'
  if (/^\{\s*:process \S+, :type :\w+, :f :(get|put|append), :key /.test(first)) return 'porcupine'
  if (/^(;|#|\(|\{\s*:|\[\s*(#|;|\{\s*:)|\{\s*\})/.test(text)) return 'edn'
  if (/^\{/.test(text)) return 'jsonl'
  // A JSON array of events, with any layout.
  if (/^\[\s*\{/.test(text) && /"type"\s*:\s*"(invoke|ok|fail|info)"/.test(text)) return 'jsonl'
  if (/^([rw]\s*\(|[rw]\s|-{3,}|={3,})/i.test(text)) return 'text'
  return undefined
}
