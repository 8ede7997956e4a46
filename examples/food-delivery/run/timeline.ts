import type { FaultReport } from '../shared/faults.ts'

/** A fault or a restart during a run. `atMs` is the time since the first order. */
export interface TimelineEvent {
  readonly atMs: number
  readonly kind: 'kill' | 'pause' | 'up' | FaultReport['kind']
  readonly service: string
  readonly detail?: string
}

/** Counts all events of a run, and stores the first `EVENTS_MAX` of them. */
export class Timeline {
  readonly events: TimelineEvent[] = []
  readonly counts = new Map<string, number>()
  #startedMs = performance.now()

  start(): void {
    this.#startedMs = performance.now()
    this.events.length = 0
    this.counts.clear()
  }

  nowMs(): number {
    return performance.now() - this.#startedMs
  }

  add(kind: TimelineEvent['kind'], service: string, detail?: string): void {
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1)
    if (this.events.length >= EVENTS_MAX) return
    const atMs = Math.round(this.nowMs())
    this.events.push(detail === undefined ? { atMs, kind, service } : { atMs, kind, service, detail })
  }

  count(kind: TimelineEvent['kind']): number {
    return this.counts.get(kind) ?? 0
  }
}

const EVENTS_MAX = 50_000
