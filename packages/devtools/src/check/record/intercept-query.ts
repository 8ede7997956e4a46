import { PIPELINED_CONTROL, type PipelinedControl } from 'holdfast/internal'
import { analyze, type StatementKind } from '../../sql/analyze.ts'

/** The fields of a pg result that the recorder uses. */
export interface RecordedResult {
  readonly command?: string | null
  readonly fields?: readonly { readonly tableID: number; readonly columnID: number; readonly name: string }[]
  readonly rows?: readonly unknown[]
}

export type QueryCallback = (error: unknown, result: RecordedResult | undefined) => void

/**
 * One call of `query`. `before` and `after` are statements such as BEGIN and COMMIT that a Holdfast store
 * sends together with the query.
 */
export interface SentQuery {
  readonly kind: StatementKind
  readonly text: string
  readonly before: StatementKind | undefined
  readonly after: StatementKind | undefined
}

/** Parses the argument of `query`. Returns undefined if the query cannot be recorded, such as a cursor. */
export function describeQuery(query: unknown): SentQuery | undefined {
  if (typeof query === 'string')
    return { kind: statementKindOf(query), text: query, before: undefined, after: undefined }
  if (typeof query !== 'object' || query === null) return undefined
  const { text, submit, callback, [PIPELINED_CONTROL]: pipelined } = query as QueryObject
  if (typeof text !== 'string' || (submit !== undefined && typeof callback !== 'function')) return undefined
  const optionalKind = (sql: string | undefined) => (sql === undefined ? undefined : statementKindOf(sql))
  return {
    kind: statementKindOf(text),
    text,
    before: optionalKind(pipelined?.before),
    after: optionalKind(pipelined?.after),
  }
}

function statementKindOf(text: string): StatementKind {
  return analyze(text)[0]?.kind ?? 'unknown'
}

interface QueryObject {
  readonly text?: unknown
  /** Exists on the driver's query objects, but not on a plain `{ text, values }`. */
  readonly submit?: unknown
  callback?: unknown
  readonly [PIPELINED_CONTROL]?: PipelinedControl
}

/** Sends the query and passes its result to `onResult` before the caller receives the result. */
export function interceptResult(onResult: QueryCallback, args: unknown[], send: () => unknown): unknown {
  const wrap = (callback: QueryCallback): QueryCallback => {
    return (error, result) => {
      onResult(error, result)
      callback(error, result)
    }
  }
  const last = args.at(-1)
  if (typeof last === 'function') {
    args[args.length - 1] = wrap(last as QueryCallback)
    return send()
  }
  const { callback } = args[0] as QueryObject
  if (typeof callback === 'function') {
    ;(args[0] as QueryObject).callback = wrap(callback as QueryCallback)
    return send()
  }
  const promise = send() as Promise<RecordedResult> | undefined
  promise?.then?.(
    (result) => onResult(undefined, result),
    (error) => onResult(error, undefined),
  )
  return promise
}
