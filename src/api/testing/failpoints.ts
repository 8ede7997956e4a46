import * as v from 'valibot'
import { setFailpointHook } from '../../core/diagnostics/failpoint.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isName, isText, show } from '../../core/validation/arguments.ts'
import { count, type EntriesOf, resolveOptions } from '../../core/validation/option-schemas.ts'

/**
 * The action that runs when the code reaches an armed failpoint.
 *
 * - `kill` sends SIGKILL to this process, to simulate a crash.
 * - `stop` sends SIGSTOP to this process. The process continues after SIGCONT.
 * - `throw` throws a `HoldfastError` with the code `FAILPOINT`.
 * - `pause` waits for `resume()`. It cannot pause synchronous code.
 * - A function is called with the failpoint's name and awaited.
 */
export type FailpointAction = 'kill' | 'stop' | 'throw' | 'pause' | ((name: string) => void | Promise<void>)

export interface ArmOptions {
  /** How many times the code passes the failpoint before the action first runs. Default 0. */
  readonly skip?: number
  /** The maximum number of times that the action runs. Unlimited by default. */
  readonly times?: number
}

const Options = v.object({
  skip: v.optional(count(0, Number.MAX_SAFE_INTEGER), 0),
  times: v.optional(count(0, Number.MAX_SAFE_INTEGER)),
} satisfies EntriesOf<ArmOptions>)

export interface ArmedFailpoint {
  readonly name: string
  /** How often the code has reached the failpoint, including the times when the action did not run. */
  readonly hits: number
  /** Resolves when the action first runs, unless the action kills the process. */
  readonly reached: Promise<void>
  /** Resumes all paused callers. The action does not run again when the code next reaches the failpoint. */
  resume(): void
  disarm(): void
}

class Armed implements ArmedFailpoint {
  readonly name: string
  readonly reached: Promise<void>
  hits = 0
  readonly #action: FailpointAction
  readonly #skip: number
  #timesLeft: number
  #resolveReached!: () => void
  #paused: (() => void)[] = []

  constructor(
    name: string,
    action: FailpointAction,
    { skip, times = Number.POSITIVE_INFINITY }: v.InferOutput<typeof Options>,
  ) {
    this.name = name
    this.#action = action
    this.#skip = skip
    this.#timesLeft = times
    this.reached = new Promise((resolve) => {
      this.#resolveReached = resolve
    })
  }

  hit(): void | Promise<void> {
    this.hits += 1
    if (this.hits <= this.#skip || this.#timesLeft <= 0) return
    this.#timesLeft -= 1
    this.#resolveReached()
    if (typeof this.#action === 'function') return this.#action(this.name)
    switch (this.#action) {
      case 'kill':
        return die()
      case 'stop':
        process.kill(process.pid, 'SIGSTOP')
        return
      case 'throw':
        throw new HoldfastError('FAILPOINT', { failpoint: this.name })
      case 'pause':
        return new Promise((resolve) => this.#paused.push(resolve))
    }
  }

  resume(): void {
    this.#timesLeft = 0
    for (const resume of this.#paused.splice(0)) resume()
  }

  disarm(): void {
    if (armed.get(this.name) === this) armed.delete(this.name)
    this.resume()
    updateHook()
  }
}

/** Kills this process. Blocks the thread, so that no more code runs before the signal arrives. */
function die(): never {
  process.kill(process.pid, 'SIGKILL')
  for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
}

const armed = new Map<string, Armed>()
let recorded: Map<string, number> | undefined

function updateHook(): void {
  setFailpointHook(armed.size === 0 && recorded === undefined ? undefined : onHit)
}

function onHit(name: string): void | Promise<void> {
  recorded?.set(name, (recorded.get(name) ?? 0) + 1)
  return armed.get(name)?.hit()
}

/**
 * Controls the failpoints of this process. failpoint-names.ts lists the built-in names. To add a
 * failpoint to your own code, call `failpoint(name)`.
 */
export const failpoints = {
  /** Sets the action of a failpoint, and replaces any previous action. */
  arm(name: string, action: FailpointAction, options: ArmOptions = {}): ArmedFailpoint {
    checkArguments(
      'failpoints.arm',
      isName('name', name),
      typeof action === 'function' ||
        ['kill', 'stop', 'throw', 'pause'].includes(action) ||
        `the action must be kill, stop, throw, pause or a function, got ${show(action)}`,
    )
    const point = new Armed(name, action, resolveOptions('failpoints.arm', Options, options))
    armed.get(name)?.disarm()
    armed.set(name, point)
    updateHook()
    return point
  },

  /** Starts counting how often the code reaches each failpoint, including failpoints without an action. */
  record(): void {
    recorded = new Map()
    updateHook()
  },

  /** Returns how often each failpoint was reached since `record()`. Entries are ordered by first hit. */
  hits(): ReadonlyMap<string, number> {
    return new Map(recorded)
  },

  /** Disarms all failpoints, resumes paused callers, and stops counting. */
  reset(): void {
    for (const point of [...armed.values()]) point.disarm()
    recorded = undefined
    updateHook()
  },
}

const ENTRY = /^(?<name>[^=,@*\s]+)=(?<action>kill|stop|throw)(?:@(?<at>[1-9]\d*))?(?:\*(?<times>[1-9]\d*))?$/

/**
 * Arms failpoints from a comma-separated list, usually the value of `HOLDFAST_FAILPOINTS`. Does nothing if
 * `text` is undefined or empty.
 * - `name=throw` throws on every hit.
 * - `name=throw*2` throws on the first two hits.
 * - `name=kill@3` kills the process on the third hit.
 * @throws CONFIG_INVALID with all malformed entries. In that case, no failpoint is armed.
 */
export function armFailpointsFromEnv(text: string | undefined): ArmedFailpoint[] {
  checkArguments('armFailpointsFromEnv', text === undefined || isText('text', text))
  const entries = (text ?? '')
    .split(',')
    .map((entry) => entry.trim())
    .filter((entry) => entry !== '')
    .map((entry) => ({ entry, groups: ENTRY.exec(entry)?.groups }))
  const problems = entries
    .filter(({ groups }) => groups === undefined)
    .map(({ entry }) => `cannot parse "${entry}"; use a form such as name=kill, name=stop@3 or name=throw*2`)
  if (problems.length > 0) throw new HoldfastError('CONFIG_INVALID', { subject: 'failpoints', problems })
  return entries.map(({ groups }) => {
    const { name, action, at, times } = groups as {
      name: string
      action: 'kill'
      at?: string
      times?: string
    }
    const options: ArmOptions = {
      ...(at !== undefined && { skip: Number(at) - 1, times: 1 }),
      ...(times !== undefined && { times: Number(times) }),
    }
    return failpoints.arm(name, action, options)
  })
}
