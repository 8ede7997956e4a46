import { type ChildProcess, fork } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { CRASH_NOTE } from './crash.ts'
import type { ParentMessage } from './program.ts'

/** The child processes of all runs. They are killed when this process exits. */
const children = new Set<ChildProcess>()

export function killAllProcesses(): void {
  for (const child of children) child.kill('SIGKILL')
}
process.once('exit', killAllProcesses)

/** Windows has neither SIGSTOP nor SIGCONT. */
export const CAN_PAUSE = process.platform !== 'win32'

const START_MS = 120_000

/** Resolves `name` relative to `moduleUrl`, with the same extension as that module (.ts or .js). */
export function programOf(moduleUrl: string, name: string): string {
  return fileURLToPath(new URL(`${name}.${moduleUrl.endsWith('.ts') ? 'ts' : 'js'}`, moduleUrl))
}

/** The configuration of a child process, and the parent's callbacks. */
export interface StartOptions<Config, Message> {
  /** The name for error messages, such as `the payment service`. */
  readonly name: string
  readonly config: Config
  /** Receives every message, including `ready`. When `ready` arrives, `isReady` is already true. */
  onMessage(message: Message): void
  /**
   * Called after the process exits. `killed` is true if SIGKILL ended the process and `stop` had not been
   * called.
   */
  onEnd(killed: boolean): void
}

/**
 * A child process that loads a program (see `runAsChild`) and waits until `start` sends its configuration.
 *
 * `fail` is called if the process cannot be spawned, is not ready in time, or exits unexpectedly. An exit
 * through SIGKILL is not a failure, because the demo kills processes on purpose. After a timeout or an exit,
 * the error includes the end of the child's stderr output.
 */
export class Child<Config, Command, Message extends { kind: string }> {
  readonly #process: ChildProcess
  readonly #exited: Promise<void>
  readonly #fail: (error: Error) => void
  #options: StartOptions<Config, Message> | undefined
  #startTimer: NodeJS.Timeout | undefined
  #stderr = ''
  #ready = false
  #stopping = false
  #isKilled = false

  constructor(program: string, fail: (error: Error) => void) {
    this.#fail = fail
    const child = fork(program, { stdio: ['ignore', 'ignore', 'pipe', 'ipc'] })
    this.#process = child
    children.add(child)
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.#stderr = (this.#stderr + text).slice(-4_000)
    })
    child.once('error', fail)
    child.on('message', (message: Message) => this.#receive(message))
    this.#exited = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        children.delete(child)
        this.#end(code, signal)
        resolve()
      })
    })
  }

  /** True if the child has sent its `ready` message and has not exited. */
  get isReady(): boolean {
    return this.#ready
  }

  get isKilled(): boolean {
    return this.#isKilled
  }

  start(options: StartOptions<Config, Message>): void {
    this.#options = options
    this.#startTimer = setTimeout(() => this.#failed(`did not start within ${START_MS} ms`), START_MS)
    this.#sendToChild({ kind: 'start', config: options.config })
  }

  /** Sends a command to the child process. Does nothing if the process has exited. */
  send(command: Command): void {
    this.#sendToChild({ kind: 'command', command })
  }

  kill(): void {
    this.#isKilled = true
    this.#process.kill('SIGKILL')
  }

  /** Resumes a process that has paused itself with SIGSTOP. */
  resume(): void {
    if (CAN_PAUSE) this.#process.kill('SIGCONT')
  }

  /** Asks the process to stop and waits for its exit. Kills it after `withinMs`. */
  async stop(withinMs: number): Promise<void> {
    this.#stopping = true
    const timer = setTimeout(() => this.kill(), withinMs)
    this.resume()
    this.#sendToChild({ kind: 'stop' })
    await this.#exited
    clearTimeout(timer)
  }

  #receive(message: Message): void {
    if (message.kind === 'ready') {
      clearTimeout(this.#startTimer)
      this.#ready = true
    }
    this.#options?.onMessage(message)
  }

  #end(code: number | null, signal: NodeJS.Signals | null): void {
    clearTimeout(this.#startTimer)
    this.#ready = false
    const wasKilled = signal === 'SIGKILL' || this.#stderr.includes(CRASH_NOTE)
    this.#options?.onEnd(wasKilled && !this.#stopping)
    if (!wasKilled && !this.#stopping) this.#failed(`exited unexpectedly (${code ?? signal})`)
  }

  #failed(what: string): void {
    this.#fail(new Error(`${this.#options?.name ?? 'a spare process'} ${what}\n${this.#stderr}`))
  }

  #sendToChild(message: ParentMessage<Config, Command>): void {
    if (this.#process.connected) this.#process.send(message, () => {})
  }
}
