import type { EventEmitter } from 'node:events'
import { toInspectable } from 'holdfast/internal'
import type { Task } from './task.ts'

/**
 * Treats unhandled rejections and uncaught exceptions as failures of the task that ran last. In production
 * they would crash the process. Returns a function that restores the previous listeners.
 */
export function catchUncaughtErrors(lastTask: () => Task | undefined): () => void {
  const emitter: EventEmitter = process
  const note = (error: unknown): void => {
    const task = lastTask()
    if (task !== undefined) task.escaped ??= { error: toInspectable(error) }
  }
  const before = ['unhandledRejection', 'uncaughtException'].map((event) => ({
    event,
    others: emitter.rawListeners(event),
  }))
  for (const { event } of before) emitter.removeAllListeners(event).on(event, note)
  return () => {
    for (const { event, others } of before) {
      emitter.off(event, note)
      for (const other of others) emitter.on(event, other as typeof note)
    }
  }
}
