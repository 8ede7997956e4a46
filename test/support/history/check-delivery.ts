import { AnomalyExamples } from './anomaly-examples.ts'
import { canonical } from './canonical.ts'
import { malformedEvent, placeOfEvent } from './errors.ts'
import type { HistoryEvent } from './event.ts'
import { formatHistoryValue } from './format-value.ts'
import type { Anomaly, InvolvedOperation, Verdict } from './verdict.ts'

export interface CheckDeliveryOptions {
  /** Allows a message to be delivered more than once (at-least-once delivery). Default false. */
  readonly allowDuplicates?: boolean
}

interface TrackedMessage {
  readonly name: string
  readonly key: string | undefined
  status: 'ok' | 'info' | 'fail'
  readonly sentAt: number
  /** The position in the history at which the publish succeeded, or `Infinity` if no success was recorded. */
  completedAt: number
  readonly sent: HistoryEvent
}

interface DeliveryEvent {
  readonly event: HistoryEvent
  readonly at: number
}

/**
 * Checks a history of `publish` and `deliver` events, whose `value` is the message id. A publish can have an
 * ordering `key`, and a delivery can have a consumer `group`. The invocation of a publish is optional.
 *
 * - `lost`: the publish succeeded, but a group never received the message.
 * - `duplicated`: a group received the message more than once.
 * - `reordered`: a group received two messages with the same key in the wrong order. Concurrent publishes
 *   have no order, and only first deliveries count.
 * - `phantom`: the message was delivered, but its publish is missing, failed or started later.
 *
 * A delivery of type `info` has an unknown outcome. If a message has only such deliveries, the verdict is
 * `unknown`.
 * @throws if an event has no id, or two messages have the same id
 */
export function checkDelivery(
  events: readonly HistoryEvent[],
  { allowDuplicates = false }: CheckDeliveryOptions = {},
): Verdict {
  const { messages, groups, operations } = indexEvents(events)
  const examples = new AnomalyExamples()
  let uncertain = 0
  for (const [group, deliveries] of groups) {
    for (const anomaly of anomaliesOfGroup(messages, deliveries, { group, allowDuplicates }))
      examples.add(anomaly.type, () => anomaly)
    for (const id of deliveries.uncertain) {
      if (messages.get(id)?.status === 'ok' && !deliveries.confirmed.has(id)) uncertain++
    }
  }
  let unknown: string | undefined
  if (messages.size === 0) unknown = 'no message was published'
  else if (uncertain > 0) unknown = `it is unknown whether ${uncertain} messages were delivered`
  return { ...examples.conclude(unknown), operations }
}

function* anomaliesOfGroup(
  messages: ReadonlyMap<string, TrackedMessage>,
  { confirmed, uncertain }: Deliveries,
  { group, allowDuplicates }: { readonly group: string; readonly allowDuplicates: boolean },
): Generator<Anomaly> {
  const toGroup = group === '' ? '' : ` to ${group}`
  for (const [id, list] of confirmed) {
    const message = messages.get(id)
    const first = list[0] as DeliveryEvent
    const phantom = phantomReason(message, first)
    const isDuplicated = list.length > 1 && !allowDuplicates
    if (phantom === undefined && !isDuplicated) continue
    const subject = `Message ${formatHistoryValue(first.event.value)} was delivered${toGroup}`
    const publish = message === undefined ? [] : [published(message)]
    if (phantom !== undefined)
      yield {
        type: 'phantom',
        explanation: `${subject} ${phantom}.`,
        operations: [delivered(first), ...publish],
      }
    if (isDuplicated) {
      const operations = [...publish, ...list.slice(0, 4).map(delivered)]
      yield { type: 'duplicated', explanation: `${subject} ${list.length} times.`, operations }
    }
  }
  for (const [id, message] of messages) {
    if (message.status !== 'ok' || confirmed.has(id) || uncertain.has(id)) continue
    const explanation = `Message ${message.name} was published and never delivered${toGroup}.`
    yield { type: 'lost', explanation, operations: [published(message)] }
  }
  for (const [a, b] of reordered(messages, confirmed)) {
    const [first, second] = [messages.get(a) as TrackedMessage, messages.get(b) as TrackedMessage]
    yield {
      type: 'reordered',
      explanation: `Key ${first.key}: message ${first.name} was published before ${second.name} was sent, but ${second.name} was delivered${toGroup} first.`,
      operations: [
        published(first),
        published(second),
        ...[b, a].map((id) => delivered(confirmed.get(id)?.[0] as DeliveryEvent)),
      ],
    }
  }
}

function phantomReason(message: TrackedMessage | undefined, first: DeliveryEvent): string | undefined {
  if (message === undefined) return 'although it was never published'
  if (message.status === 'fail') return 'although its publish failed'
  return first.at < message.sentAt ? 'before it was published' : undefined
}

interface Deliveries {
  readonly confirmed: Map<string, DeliveryEvent[]>
  readonly uncertain: Set<string>
}

interface EventIndex {
  readonly messages: Map<string, TrackedMessage>
  readonly groups: Map<string, Deliveries>
  /** The publish that each process has in flight. */
  readonly sending: Map<string, TrackedMessage>
  operations: number
}

function indexEvents(events: readonly HistoryEvent[]): EventIndex {
  const index: EventIndex = { messages: new Map(), groups: new Map(), sending: new Map(), operations: 0 }
  events.forEach((event, at) => {
    if (event.f === 'publish') indexPublish(index, event, at)
    else if (event.f === 'deliver') indexDelivery(index, event, at)
    else throw malformedEvent(at, `unknown operation ${event.f}`)
  })
  if (index.groups.size === 0) index.groups.set('', { confirmed: new Map(), uncertain: new Set() })
  return index
}

function indexPublish(index: EventIndex, event: HistoryEvent, at: number): void {
  const { messages, sending } = index
  const sender = String(event.process)
  const inFlight = sending.get(sender)
  if (inFlight !== undefined) {
    completePublish(inFlight, event, at)
    sending.delete(sender)
    return
  }
  const id = messageIdOf(event, at)
  index.operations++
  if (messages.has(id))
    throw malformedEvent(at, `message ${formatHistoryValue(event.value)} is published twice`)
  const message: TrackedMessage = {
    name: formatHistoryValue(event.value),
    key: event.key === undefined || event.key === null ? undefined : formatHistoryValue(event.key),
    status: event.type === 'invoke' ? 'info' : event.type,
    sentAt: at,
    completedAt: event.type === 'ok' ? at : Number.POSITIVE_INFINITY,
    sent: event,
  }
  messages.set(id, message)
  if (event.type === 'invoke') sending.set(sender, message)
}

function completePublish(inFlight: TrackedMessage, event: HistoryEvent, at: number): void {
  if (event.type === 'invoke') {
    const problem = `process ${event.process} publishes before the publish of ${inFlight.name} has ended`
    throw malformedEvent(at, problem)
  }
  const completedId = event.value ?? inFlight.sent.value
  if (canonical(completedId) !== canonical(inFlight.sent.value)) {
    const problem = `process ${event.process} ends the publish of ${formatHistoryValue(completedId)}, but it had started to publish ${inFlight.name}`
    throw malformedEvent(at, problem)
  }
  inFlight.status = event.type
  if (event.type === 'ok') inFlight.completedAt = at
}

function indexDelivery(index: EventIndex, event: HistoryEvent, at: number): void {
  if (event.type === 'invoke') return
  const { groups } = index
  const id = messageIdOf(event, at)
  index.operations++
  const group = event.group ?? ''
  let deliveries = groups.get(group)
  if (deliveries === undefined) {
    deliveries = { confirmed: new Map(), uncertain: new Set() }
    groups.set(group, deliveries)
  }
  if (event.type === 'info') deliveries.uncertain.add(id)
  if (event.type !== 'ok') return
  const list = deliveries.confirmed.get(id)
  if (list === undefined) deliveries.confirmed.set(id, [{ event, at }])
  else list.push({ event, at })
}

function messageIdOf(event: HistoryEvent, at: number): string {
  if (event.value === undefined || event.value === null) {
    throw malformedEvent(at, `${event.f} has no value; the value must be the message id`)
  }
  return canonical(event.value)
}

/** Finds pairs of messages that were delivered out of order within a key. Ignores redeliveries. */
function reordered(
  messages: ReadonlyMap<string, TrackedMessage>,
  confirmed: ReadonlyMap<string, readonly DeliveryEvent[]>,
): [string, string][] {
  const byKey = new Map<string, { id: string; message: TrackedMessage; at: number }[]>()
  for (const [id, list] of confirmed) {
    const message = messages.get(id)
    if (message?.key === undefined) continue
    const entry = { id, message, at: (list[0] as DeliveryEvent).at }
    const entries = byKey.get(message.key)
    if (entries === undefined) byKey.set(message.key, [entry])
    else entries.push(entry)
  }
  const pairs: [string, string][] = []
  for (const entries of byKey.values()) {
    // The order of two messages matters only if one publish completed before the other started.
    entries.sort((a, b) => a.at - b.at)
    let latest = entries[0] as (typeof entries)[number]
    for (const entry of entries) {
      if (entry.message.completedAt < latest.message.sentAt) pairs.push([entry.id, latest.id])
      if (entry.message.sentAt > latest.message.sentAt) latest = entry
    }
  }
  return pairs
}

function published(message: TrackedMessage): InvolvedOperation {
  const { status, sent, sentAt, completedAt, name, key } = message
  return {
    name: placeOfEvent(sentAt),
    session: String(sent.process),
    status,
    operations: [`publish ${name}${key === undefined ? '' : ` (key ${key})`}`],
    invokedAt: sentAt,
    ...(Number.isFinite(completedAt) ? { completedAt: completedAt } : {}),
  }
}

function delivered({ event, at }: DeliveryEvent): InvolvedOperation {
  return {
    name: placeOfEvent(at),
    session: String(event.process),
    status: 'ok',
    operations: [`deliver ${formatHistoryValue(event.value)}`],
    invokedAt: at,
    completedAt: at,
  }
}
