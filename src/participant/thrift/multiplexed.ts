/** Recognizes a multiplexed server. It closes the connection without a reply if a call does not name a service. */
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { systemClock } from '../../core/time/clock.ts'
import { within } from '../../core/time/timer.ts'
import { ClientConnection, PROBE, PROBE_SERVICE } from '../../primitives/thrift/client-connection.ts'
import type { ParsedThriftTarget } from './target.ts'

const PROBE_TIMEOUT_MS = 2_000

/**
 * True if the server closes the connection when a call has no service name, but responds when the call has
 * one. A server that is not multiplexed responds to both probes with "unknown method".
 */
export async function needsServiceName(target: ParsedThriftTarget, signal?: AbortSignal): Promise<boolean> {
  return (
    target.service === undefined &&
    (await probe(target, undefined, signal)) === 'closed' &&
    (await probe(target, PROBE_SERVICE, signal)) === 'unknown method'
  )
}

/**
 * Returns an error that makes the work wait for a corrected URL. The outcome is unknown, because the probes ran only
 * after the call.
 */
export function serviceNameMissing(subject: string, { label }: ParsedThriftTarget): Error {
  const reason =
    `${label} is multiplexed; add service=NAME to the URL, ` +
    "with the name of the processor that has Holdfast's methods"
  return new HoldfastError(
    'STEP_UNANSWERED',
    { subject, reason, isUnavailable: true },
    { cause: new HoldfastError('HANDLER_MISSING', { reason }), outcome: 'unknown' },
  )
}

async function probe(
  target: ParsedThriftTarget,
  service: string | undefined,
  signal: AbortSignal | undefined,
): Promise<'closed' | 'unknown method' | 'other'> {
  const connection = new ClientConnection(target)
  const reply = connection.opened.then(() => connection.call(PROBE, {}, undefined, service))
  try {
    await orAbort(within(systemClock, PROBE_TIMEOUT_MS, reply), signal)
    return 'other'
  } catch (error) {
    if (isHoldfastError(error, 'HANDLER_MISSING')) return 'unknown method'
    return connection.isClosedByServer ? 'closed' : 'other'
  } finally {
    connection.close()
  }
}
