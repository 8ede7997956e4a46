/** Turns the timers of a task into steps of the schedule. No real time passes while a task sleeps. */
import { createRequire } from 'node:module'
import { promisify } from 'node:util'
import { currentTask, type Op, type Task } from '../scheduler/task.ts'
import type { Replace } from './replace.ts'

// biome-ignore lint/suspicious/noExplicitAny: the patches wrap built-in functions with many overloads
type Any = any
const require = createRequire(import.meta.url)

/** Replaces the timers of `globalThis`, `timers` and `timers/promises`, and `AbortSignal.timeout`. */
export function virtualTimers(replace: Replace): void {
  const timers = require('node:timers')
  const promises = require('node:timers/promises')
  const virtual =
    (again: boolean) =>
    (real: Any): unknown => {
      const patched = (callback: Any, ms = 0, ...args: Any[]) => {
        const task = currentTask.getStore()
        return task === undefined
          ? real(callback, ms, ...args)
          : virtualTimer(task, callback, ms, args, again)
      }
      return again
        ? patched
        : Object.defineProperty(patched, promisify.custom, { get: () => promises.setTimeout })
    }
  const clear =
    (real: Any): unknown =>
    (given: Any) => {
      const timer = ['number', 'string'].includes(typeof given)
        ? timersById.get(Number(given))?.deref()
        : given
      return timer instanceof VirtualTimer ? timer.clear() : real(given)
    }
  for (const holder of [globalThis, timers]) {
    replace(holder, 'setTimeout', virtual(false))
    replace(holder, 'setInterval', virtual(true))
    replace(holder, 'clearTimeout', clear)
    replace(holder, 'clearInterval', clear)
  }
  replace(promises, 'setTimeout', (real) => (ms = 0, value?: unknown, options?: Any) => {
    const task = currentTask.getStore()
    return task === undefined ? real(ms, value, options) : pause(task, ms, value, options)
  })
  replace(promises, 'setInterval', (real) => (ms = 1, value?: unknown, options?: Any) => {
    const task = currentTask.getStore()
    return task === undefined ? real(ms, value, options) : pauses(task, ms, value, options)
  })
  replace(promises.scheduler, 'wait', (real) => (ms: number, options?: Any) => {
    const task = currentTask.getStore()
    return task === undefined
      ? real.call(promises.scheduler, ms, options)
      : pause(task, ms, undefined, options)
  })
  replace(AbortSignal, 'timeout', (real) => (ms: number) => {
    const task = currentTask.getStore()
    if (task === undefined) return real.call(AbortSignal, ms)
    const controller = new AbortController()
    const late = (): void =>
      controller.abort(new DOMException('The operation was aborted due to timeout', 'TimeoutError'))
    virtualTimer(task, late, ms, [], false)
    return controller.signal
  })
}

function pause(task: Task, ms: number, value: unknown, options: Any): Promise<unknown> {
  const { signal } = (options ?? {}) as { signal?: AbortSignal }
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      timer.clear()
      const error = new Error('The operation was aborted', { cause: signal?.reason })
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }))
    }
    const fire = (): void => {
      signal?.removeEventListener('abort', abort)
      resolve(value)
    }
    const timer = virtualTimer(task, fire, ms, [], false)
    if (signal?.aborted) abort()
    else signal?.addEventListener('abort', abort)
  })
}

async function* pauses(task: Task, ms: number, value: unknown, options: Any): AsyncGenerator<unknown> {
  for (;;) yield await pause(task, ms, value, options)
}

/** The timers whose id was read. The references are weak, because a run can end with pending timers. */
const timersById = new Map<number, WeakRef<VirtualTimer>>()
const collected = new FinalizationRegistry<number>((id) => timersById.delete(id))
/** Starts far above the ids of real timers. */
let lastId = 2 ** 48

class VirtualTimer {
  readonly #task: Task
  readonly #nextOp: () => Op
  /** Undefined once the timer is cleared. */
  #op: Op | undefined
  #id: number | undefined

  constructor(task: Task, nextOp: () => Op) {
    this.#task = task
    this.#nextOp = nextOp
    this.#arm()
  }

  #arm(): void {
    this.#op = this.#nextOp()
    if (!this.#task.closed) this.#task.pending.push(this.#op)
  }

  clear(): void {
    const at = this.#op === undefined ? -1 : this.#task.pending.indexOf(this.#op)
    if (at >= 0) this.#task.pending.splice(at, 1)
    this.#op = undefined
  }
  ref(): this {
    return this
  }
  unref(): this {
    return this
  }
  hasRef(): boolean {
    return true
  }
  refresh(): this {
    if (this.#op === undefined) return this
    this.clear()
    this.#arm()
    return this
  }
  close(): this {
    this.clear()
    return this
  }
  [Symbol.dispose](): void {
    this.clear()
  }
  [Symbol.toPrimitive](): number {
    if (this.#id === undefined) {
      lastId += 1
      this.#id = lastId
      timersById.set(this.#id, new WeakRef(this))
      collected.register(this, this.#id)
    }
    return this.#id
  }
}

function virtualTimer(task: Task, callback: Any, given: Any, args: Any[], again: boolean): VirtualTimer {
  const ms = Math.max(0, Number(given) || 0)
  const timer = new VirtualTimer(task, (): Op => {
    const dueMs = task.virtualMs + ms
    return {
      kind: 'timer',
      text: `timer of ${ms} ms`,
      values: [],
      dueMs,
      again,
      enabled: () => true,
      send: async () => {},
      resolve: () =>
        currentTask.run(task, () => {
          task.pause(Math.max(0, dueMs - task.virtualMs))
          if (again) timer.refresh()
          try {
            callback(...args)
          } catch (error) {
            // In production, an exception in a timer callback would crash the process.
            task.escaped ??= { error }
          }
        }),
      reject: () => {},
    }
  })
  return timer
}
