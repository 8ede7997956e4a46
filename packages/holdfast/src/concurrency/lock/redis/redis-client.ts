/** The methods of an `ioredis` client or cluster that the engine calls. */
export interface RedisLike {
  readonly options?: { readonly keyPrefix?: string | undefined }
  readonly status?: string
  evalsha(sha: string, keys: number, ...args: (string | number)[]): Promise<unknown>
  eval(script: string, keys: number, ...args: (string | number)[]): Promise<unknown>
  duplicate(): RedisSubscriberLike
}

/** A separate connection for pub/sub. It opens for the first waiter, and closes when the engine closes. */
export interface RedisSubscriberLike {
  subscribe(channel: string): Promise<unknown>
  // biome-ignore lint/suspicious/noExplicitAny: ioredis declares one overload per event
  on(event: string, listener: (...args: any[]) => void): unknown
  disconnect(): void
}
