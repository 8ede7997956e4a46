/** Reads the body of a request or a response. Stops and returns undefined if it exceeds `maxBytes`. */
export async function readBody(
  request: Pick<Request, 'body'>,
  maxBytes: number,
): Promise<Uint8Array | undefined> {
  const chunks: Uint8Array[] = []
  let sizeBytes = 0
  for await (const chunk of request.body ?? []) {
    sizeBytes += chunk.byteLength
    if (sizeBytes > maxBytes) return undefined
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

/** Returns true if the request's body is still unread, and otherwise an error message. */
export function isUnread(request: Request): true | string {
  return (
    !(request.bodyUsed || request.body?.locked) ||
    'other code has read the body of the request; let that code read request.clone(), or read the body only in the handler'
  )
}

/**
 * The requests that arrived with an empty body. They are tracked because a body parser can hide that:
 * `express.json()` sets the body to `{}`.
 */
export const sentEmpty = new WeakSet<Request>()

/** The requests whose JSON was written again from the result of a body parser, which may have rounded its numbers. */
export const wasParsed = new WeakSet<Request>()
