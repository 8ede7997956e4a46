import { randomInt } from 'node:crypto'
import { appendFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Fixture, startFixture } from '#support/process'
import type { Places } from './routes.ts'

const ROLES = ['publisher', 'publisher', 'relay', 'relay', 'consumer', 'consumer'] as const

/** Starts and kills the processes of the soak test. */
export class Services {
  /**
   * `refused` counts refused messages and `failed` counts failed handlers. A process's numbers are added only
   * after it has exited. `ended` counts the processes that exited unexpectedly.
   */
  readonly counts = { kills: 0, refused: 0, failed: 0, ended: 0 }
  /** For each role, the heap sizes in bytes that its longest-lived process has reported. */
  readonly heaps = new Map<string, readonly number[]>()
  readonly #places: Places
  readonly #logFile: string
  readonly #running = new Map<number, Fixture<'refused' | 'failed' | number>>()

  constructor(places: Places, logFile: string) {
    this.#places = places
    this.#logFile = logFile
    for (const index of ROLES.keys()) this.#start(index)
  }

  /** Kills and replaces a random process every few seconds, until `work` has settled. */
  async killDuring(work: Promise<unknown>): Promise<void> {
    const done = work.then(() => true)
    while (!(await Promise.race([done, sleep(randomInt(2_000, 8_000), false)]))) {
      const index = randomInt(ROLES.length)
      await this.#kill(index)
      this.counts.kills++
      this.#start(index)
    }
  }

  async stop(role?: (typeof ROLES)[number]): Promise<void> {
    for (const index of ROLES.keys()) if (role === undefined || ROLES[index] === role) await this.#kill(index)
  }

  #start(index: number): void {
    const args = [ROLES[index] as string, JSON.stringify(this.#places)]
    this.#running.set(index, startFixture(new URL('service.ts', import.meta.url), { args }))
  }

  async #kill(index: number): Promise<void> {
    const service = this.#running.get(index)
    if (service === undefined) return
    this.#running.delete(index)
    const { signal, code } = await service.kill()
    if (signal !== 'SIGKILL') this.counts.ended++
    for (const line of service.lines) if (typeof line === 'string') this.counts[line]++
    const role = ROLES[index] as string
    const heap = service.lines.filter((line) => typeof line === 'number')
    if (heap.length > (this.heaps.get(role)?.length ?? 0)) this.heaps.set(role, heap)
    const title = `${role} ${service.pid}, until ${new Date().toISOString()}, ended by ${signal ?? code}`
    appendFileSync(this.#logFile, `=== ${title}\nheap sizes in bytes: ${heap.join(' ')}\n${service.stderr()}`)
  }
}
