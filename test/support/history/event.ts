/**
 * One line of a history in Jepsen's format, such as `{"process":0,"type":"invoke","f":"publish","value":3}`.
 * `invoke` starts an operation. It ends with `ok` (it happened), `fail` (it did not) or `info` (unknown).
 * `key` selects the object if there are several.
 *
 * The order of the events defines real time.
 */
export interface HistoryEvent {
  readonly type: 'invoke' | 'ok' | 'fail' | 'info'
  readonly process: string | number
  readonly f: string
  readonly value?: unknown
  readonly key?: unknown
  /** The consumer group of a delivery. */
  readonly group?: string
}
