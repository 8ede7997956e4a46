/**
 * Builds the event that reports the outcome of a submitted transaction, if the client has set `publishTo`.
 * The event commits together with the saga's final state.
 */
import { randomUUID } from 'node:crypto'
import { decodeTrace } from '../core/context/trace.ts'
import { parseError } from '../core/error-record.ts'
import { isName } from '../core/validation/arguments.ts'
import { decodeResult } from '../core/validation/codec.ts'
import { parseJsonOr } from '../core/validation/json.ts'
import { firstLine } from '../integrations/thrift-server/exceptions.ts'
import { EncodedPayload, type OutboundMessage } from '../messaging/outbox/message.ts'
import { readRefusedStart } from '../work/rows/refused-start.ts'
import { type WorkEnd, type WorkRow, workIdentity } from '../work/rows/rows.ts'
import { MESSAGE_HEADERS, replyKey } from '../work/saga/message-step.ts'

/** Larger results are left out, because consumers would reject the event. */
const MAX_RESULTS_BYTES = 900_000

/** The event's type is the final state. Returns undefined if the transaction has not asked for an event. */
export function endEventOf(
  { id, incarnation, input, trace }: WorkRow,
  end: WorkEnd,
): OutboundMessage | undefined {
  const topic = topicOf(input)
  if (topic === undefined) return undefined
  const data = end.state === 'completed' ? successJson(id, end) : failureJson(id, end)
  const payload = new EncodedPayload(`{"type":"${end.state}","data":${data}}`, 'publish')
  // The event has a copy of the results. An erasure of the saga finds it by this header.
  const headers = { ...decodeTrace(trace), [MESSAGE_HEADERS.saga]: workIdentity(id, incarnation) }
  // The journal may send its commit twice. Both copies then have this id, so consumers drop the duplicate.
  return { id: randomUUID(), topic, key: replyKey(id), payload, headers }
}

/** Joins the results of the steps, each of which is JSON text. */
export function resultsJson(results: readonly string[]): string {
  return `[${results.join(',')}]`
}

/**
 * Returns the `publishTo` topic, even if the start was rejected as invalid. A start with an id that is
 * already taken gets no event, because the original transaction publishes its own.
 */
function topicOf(input: string | null): string | undefined {
  const refused = readRefusedStart(input)
  if (refused?.takenId !== undefined) return undefined
  const { publishTo } = Object(parseJsonOr(refused?.json ?? input ?? '', undefined))
  return isName('publishTo', publishTo, 100) === true ? publishTo : undefined
}

function successJson(id: string, { output }: WorkEnd): string {
  const results = resultsJson(decodeResult(output) as string[])
  return `{"id":${JSON.stringify(id)},"results":${Buffer.byteLength(results) > MAX_RESULTS_BYTES ? null : results}}`
}

function failureJson(id: string, end: WorkEnd): string {
  const { message, step = null, reason = null, details = {} } = parseError(end.reason ?? '')
  return JSON.stringify({ id, message: firstLine(message).toWellFormed(), step, reason, details })
}
