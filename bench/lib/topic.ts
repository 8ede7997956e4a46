import type { Holdfast, StandardSchemaV1 } from 'holdfast'

/** Accepts every value. The compared systems do not validate payloads either. */
const anything: StandardSchemaV1<{ readonly key: string; readonly value: unknown }> = {
  '~standard': { version: 1, vendor: 'bench', validate: (value) => ({ value: value as never }) },
}

/** Defines a topic with one event type, `sent`. */
export function benchTopic<Tx>(hf: Holdfast<Tx>, name: string) {
  return hf.topic(name, { events: { sent: anything }, key: ({ key }) => key })
}

/** Returns the `value` of an event, given the payload that a broker carries. */
export function readValue(payload: string): unknown {
  return JSON.parse(payload).data.value
}
