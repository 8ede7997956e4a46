/**
 * The members of `pg.Pool` that this adapter uses. The application provides the driver.
 *
 * Some types are `any`, because a structural type cannot match pg's overloads.
 */
export interface PgPoolLike {
  connect(): Promise<PgClientLike>
  // biome-ignore lint/suspicious/noExplicitAny: the events have different values
  on?(event: 'error' | 'acquire', listener: (value: any) => void): unknown
  /** `max` is the maximum number of connections. */
  readonly options?: {
    readonly max?: number | undefined
    readonly connectionString?: string | undefined
    readonly binary?: boolean | undefined
  }
  /** The number of callers that are waiting for a connection. */
  readonly waitingCount?: number
  // biome-ignore lint/suspicious/noExplicitAny: pg's Pool carries its Client class without public types
  readonly Client?: any
}

export interface PgClientLike {
  // biome-ignore lint/suspicious/noExplicitAny: pg overloads `query` over callbacks, configs and submittables
  query(config: any, values?: any): any
  release(error?: Error | boolean): void
  on(event: 'error', listener: (error: Error) => void): unknown
  /** Returns 'I' (idle), 'T' (in a transaction) or 'E' (in a failed transaction). Added in pg 8.21. */
  getTransactionStatus?(): string | null
  /** The remaining fields are needed to cancel a running statement. */
  readonly processID?: number
  // biome-ignore lint/suspicious/noExplicitAny: pg's types do not declare this field
  readonly secretKey?: any
  readonly host?: string
  readonly port?: number
  // biome-ignore lint/suspicious/noExplicitAny: false, true, or the options of tls.connect
  readonly ssl?: any
}

export interface PgResultLike {
  readonly command: string
  readonly rowCount: number | null
  readonly rows: unknown[]
}
