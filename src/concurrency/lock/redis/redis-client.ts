/** The methods of an `ioredis` client or cluster that the engine calls. */
export interface RedisLike {
  readonly options?: { readonly keyPrefix?: string | undefined; readonly db?: number | undefined }
  /** Has the database that SELECT has chosen. */
  readonly condition?: { readonly select?: number } | null
  readonly status?: string
  evalsha(sha: string, keys: number, ...args: (string | number)[]): Promise<unknown>
  eval(script: string, keys: number, ...args: (string | number)[]): Promise<unknown>
  duplicate(): RedisDuplicateLike
}

/** A connection of the engine, for pub/sub or after a failover. It closes when the engine closes. */
export interface RedisDuplicateLike extends RedisLike {
  readonly stream?: { unref(): unknown }
  subscribe(channel: string): Promise<unknown>
  // biome-ignore lint/suspicious/noExplicitAny: ioredis declares one overload per event
  on(event: string, listener: (...args: any[]) => void): unknown
  disconnect(): void
}
