import type { RemedyResult } from '../remedy/remedy.ts'
import type { RaceReport } from '../report.ts'
import type { ComparisonBaseline, UnitResult, UnitRunner, WorkUnit } from '../work-unit.ts'
import type { FromWorker, WorkerStart } from './protocol.ts'
import { Worker } from './worker.ts'

/** A worker gets its next schedule in advance, so that it does not have to wait for the parent. */
const SENT_PER_WORKER = 2
/** How many schedules to plan ahead per worker. This keeps the other workers busy during a slow schedule. */
const IN_FLIGHT_PER_WORKER = 4

interface Job {
  readonly unit: WorkUnit
  resolve(ran: UnitResult): void
  reject(error: unknown): void
}

/** Distributes schedules over several worker processes. */
export class WorkerPool implements UnitRunner {
  readonly width: number
  readonly #workers: readonly Worker[]
  readonly #queue: Job[] = []

  constructor(count: number) {
    this.#workers = Array.from({ length: count }, (_, index) => new Worker(index))
    this.width = IN_FLIGHT_PER_WORKER * count
  }

  /** Loads the race in each process. Rejects with the error of the first worker that fails. */
  async start(starts: readonly WorkerStart[]): Promise<void> {
    await Promise.all(this.#workers.map((worker, index) => worker.start(starts[index] as WorkerStart)))
  }

  run(unit: WorkUnit): Promise<UnitResult> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ unit, resolve, reject })
      this.#dispatch()
    })
  }

  #dispatch(): void {
    for (;;) {
      const idlest = this.#workers.reduce((least, other) => (other.load < least.load ? other : least))
      if (idlest.load >= SENT_PER_WORKER) return
      const job = this.#queue.shift()
      if (job === undefined) return
      idlest
        .request({ kind: 'run', unit: job.unit })
        .then((reply) => job.resolve((reply as Extract<FromWorker, { kind: 'ran' }>).ran), job.reject)
        .finally(() => this.#dispatch())
    }
  }

  know({ noise: { kinds, constants }, serial, idPlaces }: ComparisonBaseline): void {
    // Send plain data, because private fields are lost in serialization.
    for (const worker of this.#workers)
      worker.send({ kind: 'know', known: { noise: { kinds, constants }, serial, idPlaces } })
  }

  /**
   * Tries the remedies in one worker and stops the other workers. The remedies run one after another, because
   * they share one budget of time and schedules.
   */
  async remedies(report: RaceReport): Promise<readonly RemedyResult[]> {
    const [first, ...others] = this.#workers as [Worker, ...Worker[]]
    const ended = Promise.all(others.map((worker) => worker.end()))
    const reply = (await first.request({ kind: 'remedies', report })) as Extract<
      FromWorker,
      { kind: 'remedies' }
    >
    await ended
    return reply.remedies
  }

  /** Stops all workers. Safe to call twice. */
  async end(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.end()))
  }
}
