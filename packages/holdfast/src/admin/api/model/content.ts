/** Application data, such as a payload, after redaction. All application data is returned in this type. */
export interface Content {
  /** The value as text, usually JSON. Null if the value is too large or was redacted. */
  readonly text: string | null
  readonly withheld: 'too-large' | 'redacted' | null
}

export interface ContentOrigin {
  readonly kind: 'payload' | 'headers' | 'input' | 'output' | 'result' | 'signal' | 'conflict'
  /** The topic, the name of the saga, or the collection. */
  readonly name: string
}

/**
 * Receives the parsed JSON, or the raw text if it is not JSON, and returns the value to show. The value is
 * hidden if the function throws, or returns undefined or a promise. Ids, keys, error messages and stack
 * traces are not passed to this function.
 */
export type Redact = (value: unknown, origin: ContentOrigin) => unknown
