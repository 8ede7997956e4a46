import { type ChildProcess, fork } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { HoldfastError } from '../../core/errors.ts'
import { deserializeRaceError } from '../serialize-error.ts'
import { SPIN_SIGNAL } from '../watchdog-protocol.ts'
import type { FromWorker, ToWorker, WorkerStart } from './protocol.ts'

/** The Node flags that a worker inherits, so that it can load the same files as the parent. */
const KEPT_FLAGS = /^--(experimental-|no-experimental-|conditions=|import=|require=)/
/** How long a worker may take to exit before it is killed. */
const END_MS = 2_000

interface Waiting {
  resolve(reply: FromWorker): void
  reject(error: Error): void
}

/** The parent's handle to one worker process. */
export class Worker {
  readonly #child: ChildProcess
  /** The requests that await a reply, oldest first. */
  readonly #waiting: Waiting[] = []
  readonly #exited: Promise<void>
  #lost: Error | undefined
  #ending = false

  constructor(index: number) {
    const file = import.meta.url.endsWith('.ts') ? './child.ts' : './child.js'
    this.#child = fork(fileURLToPath(new URL(file, import.meta.url)), [], {
      execArgv: process.execArgv.filter((flag) => KEPT_FLAGS.test(flag)),
      serialization: 'advanced',
      // Output from the user's code goes to stderr, so that it does not mix with the report.
      stdio: ['ignore', 2, 2, 'ipc'],
    })
    this.#exited = new Promise((resolve) => {
      const end = (how: string): void => {
        this.#lose(
          how === SPIN_SIGNAL
            ? new HoldfastError('RACE_SPINNING', {
                reason: `worker ${index + 1} of the search was killed because its event loop was blocked: see standard error for the task's name`,
              })
            : new HoldfastError('RACE_WORKER_LOST', {
                reason: `worker ${index + 1} of the search ended (${how}) before it replied`,
              }),
        )
        resolve()
      }
      this.#child.once('error', (error) => end(error.message))
      this.#child.once('exit', (code, signal) => {
        const ended = (): void => end(signal ?? `exit code ${code}`)
        // Process the worker's last messages before reporting its exit.
        if (this.#child.connected) this.#child.once('disconnect', ended)
        else ended()
      })
    })
    this.#child.on('message', (reply: FromWorker) => {
      const waiting = this.#waiting.shift()
      if (reply.kind === 'failed') waiting?.reject(deserializeRaceError(reply.error))
      else waiting?.resolve(reply)
    })
  }

  /** The number of requests that await a reply. */
  get load(): number {
    return this.#waiting.length
  }

  start(start: WorkerStart): Promise<FromWorker> {
    return this.request({ kind: 'start', start })
  }

  /** Sends a request. Rejects with the worker's error, or with RACE_WORKER_LOST if the process has exited. */
  request(message: ToWorker): Promise<FromWorker> {
    if (this.#lost !== undefined) return Promise.reject(this.#lost)
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject })
      this.send(message)
    })
  }

  /** Sends a message without waiting for a reply. */
  send(message: ToWorker): void {
    if (this.#lost !== undefined) return
    this.#child.send(message, (error) => {
      if (error !== null) this.#child.kill('SIGKILL')
    })
  }

  #lose(error: Error): void {
    if (this.#ending || this.#lost !== undefined) return
    this.#lost = error
    for (const { reject } of this.#waiting.splice(0)) reject(error)
  }

  /** Stops the process. Safe to call twice. */
  async end(): Promise<void> {
    this.#ending = true
    if (this.#child.connected) this.#child.disconnect()
    const late = setTimeout(() => this.#child.kill('SIGKILL'), END_MS)
    await this.#exited
    clearTimeout(late)
  }
}
