/** Replaces timers, clocks and random numbers inside tasks, so that runs are fast and repeatable. */
import { syncBuiltinESMExports } from 'node:module'
import { currentTask } from '../scheduler/task.ts'
import { watchNodeAsyncWork } from './node-async-work.ts'
import { virtualRandom } from './virtual-random.ts'
import { virtualTimers } from './virtual-timers.ts'

// biome-ignore lint/suspicious/noExplicitAny: the patches wrap built-in functions with many overloads
type Any = any

const SECOND_NS = 1_000_000_000n

const realImmediate = globalThis.setImmediate
export const realNow = performance.now.bind(performance)
/** The real `Date.now`, even when called inside a task. */
export const wallClock = Date.now.bind(Date)
/** Resolves after one turn of the event loop. */
export const eventLoopTurn = (): Promise<void> => new Promise((resolve) => realImmediate(resolve))

/**
 * Keeps the event loop busy until the returned function is called. This saves time, because waking an idle
 * event loop can take as long as a query. Calls `each` on every turn of the loop.
 */
export function stayAwake(each: () => void): () => void {
  let over = false
  const spin = (): void => {
    each()
    if (!over) realImmediate(spin)
  }
  spin()
  return () => {
    over = true
  }
}

/** Replaces `holder[name]` with the result of `make`, which receives the original value. */
export type Replace = (holder: Any, name: string, make: (real: Any) => unknown) => void

/** Replaces the globals and tracks the tasks' asynchronous work, until the returned function is called. */
export function virtualise(): () => void {
  const undo = installVirtualGlobals()
  const hook = watchNodeAsyncWork()
  return () => {
    hook.disable()
    undo()
  }
}

/**
 * Replaces the globals until the returned function is called. They behave normally outside tasks. Call this
 * before importing code that saves a reference to a function such as `setTimeout` or `randomUUID`.
 */
export function installVirtualGlobals(): () => void {
  const undo: (() => void)[] = []
  const replace: Replace = (holder, name, make) => {
    const real = holder[name]
    holder[name] = make(real)
    undo.push(() => {
      holder[name] = real
    })
  }
  virtualTimers(replace)
  // Simulated sleeps advance this clock, so that a task's own deadlines still expire.
  replace(performance, 'now', () => () => currentTask.getStore()?.virtualMs ?? realNow())
  replace(process, 'hrtime', (real) => {
    const nanoseconds = (): bigint => {
      const task = currentTask.getStore()
      return task === undefined ? real.bigint() : BigInt(Math.round(task.virtualMs * 1e6))
    }
    const pair = (before: readonly number[] = [0, 0]): number[] => {
      const passed = nanoseconds() - BigInt(before[0] as number) * SECOND_NS - BigInt(before[1] as number)
      return [Number(passed / SECOND_NS), Number(passed % SECOND_NS)]
    }
    return Object.assign(pair, { bigint: nanoseconds })
  })
  virtualRandom(replace)
  replace(
    globalThis,
    'Date',
    (Real) =>
      new Proxy(Real, {
        construct: (target, args, self) => {
          const task = currentTask.getStore()
          return Reflect.construct(target, args.length === 0 && task ? [task.readDate()] : args, self)
        },
        get: (target, name) =>
          name === 'now'
            ? () => {
                const task = currentTask.getStore()
                return task === undefined ? target.now() : task.readDate()
              }
            : Reflect.get(target, name),
      }),
  )
  syncBuiltinESMExports()
  return () => {
    for (const step of undo.reverse()) step()
    syncBuiltinESMExports()
  }
}
