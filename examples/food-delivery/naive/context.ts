import type { Event, Topic } from '../shared/domain.ts'
import type { Routes } from '../shared/http.ts'

/** The dependencies of a service in the naive version: a plain database client and a message client. */
export interface NaiveContext {
  /** Runs one statement in autocommit mode. */
  query<Row = Record<string, unknown>>(text: string, ...values: readonly unknown[]): Promise<Row[]>
  publish(topic: Topic, event: Event): Promise<void>
  /** Calls `handle` with each message of a topic. */
  on<E extends Event>(topic: Topic, group: string, handle: (event: E) => Promise<void>): Promise<void>
}

export type NaiveService = (context: NaiveContext) => Promise<Routes>
