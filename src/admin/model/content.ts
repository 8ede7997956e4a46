/** Application data, such as a payload, after redaction. All application data is returned in this type. */
export interface Content {
  /** The value as text, usually JSON. Null if the value is too large or was redacted. */
  readonly text: string | null
  readonly withheld: 'too-large' | 'redacted' | null
}

export interface ContentOrigin {
  readonly kind:
    | 'payload'
    | 'headers'
    | 'input'
    | 'output'
    | 'progress'
    | 'result'
    | 'signal'
    | 'conflict'
    | 'error'
    | 'statement'
  /**
   * The topic, the name of the work, the collection, or the name of a session's application. For a refusal that
   * a participant has recorded, the name of the step.
   */
  readonly name: string
}

/**
 * Receives the parsed JSON, or the raw text if it is not JSON, and returns the value to show. The value is
 * hidden if the function throws, or returns undefined or a promise. The names of headers are in lower case.
 * For the kinds `error` and `statement`, it receives a text and must return a text. Ids and keys are not
 * passed to this function.
 */
export type Redact = (value: unknown, origin: ContentOrigin) => unknown

/** An error with its causes, after redaction. */
export interface ErrorView {
  /** The innermost cause in one line. */
  readonly headline: string
  /** The chain of causes, innermost first. */
  readonly causes: readonly {
    readonly name: string
    readonly code: string | null
    /** Null if `redact` has hidden it. */
    readonly message: string | null
    readonly frames: readonly string[]
  }[]
}

const OWN_FRAME =
  /(?:node_modules[\\/]holdfast|holdfast-chunks)[\\/]|(?:^|[( ])(?:node|holdfast):|\(<anonymous>\)$/

/**
 * True if a stack frame belongs to Holdfast or to Node. The error may come from another machine, so this
 * checks the pattern of the path instead of the local installation directory.
 */
export function isOwnFrame(frame: string): boolean {
  return OWN_FRAME.test(frame)
}
