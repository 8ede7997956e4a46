import { errorText } from '../../../core/errors/error-text.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import { checkArguments, hasMethods, isText } from '../../../core/validation/arguments.ts'
import { isTooLarge } from './message-size.ts'

/**
 * Handles the POST request that `httpPeer` sends. An invalid request results in an error status, not in an
 * exception. A caller can read and change every record, so protect the endpoint with your own authentication.
 * If the status is 503, the replica has logged the cause. Let the route accept bodies of up to 64 MiB.
 * @throws CONFIG_INVALID if `replica` is not a replica or `body` is not a string (stringify a parsed body)
 * @example
 * ```ts
 * const { status, body } = await handlePeerRequest(replica, await request.text())
 * ```
 */
export async function handlePeerRequest(
  replica: { answer(question: unknown): Promise<object> },
  body: string,
): Promise<{ readonly status: number; readonly body: string }> {
  checkArguments(
    'handlePeerRequest',
    hasMethods('replica', replica, 'a replica', 'answer'),
    isText('body', body),
  )
  try {
    if (isTooLarge(body)) return { status: 413, body: '{"error":"TOO_LONG"}' }
    return { status: 200, body: JSON.stringify(await replica.answer(JSON.parse(body))) }
  } catch (error) {
    const fallback = error instanceof SyntaxError ? 'PAYLOAD_INVALID' : 'INTERNAL'
    const code = isHoldfastError(error) ? error.code : fallback
    const status = code === 'PAYLOAD_INVALID' || code === 'CONFIG_INVALID' ? 400 : 503
    const message = code === 'CONFIG_INVALID' ? errorText(error) : undefined
    return { status, body: JSON.stringify({ error: code, message }) }
  }
}
