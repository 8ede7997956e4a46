/** Replaces timers, clocks and random numbers inside tasks, so that runs are fast and repeatable. */

import { syncBuiltinESMExports } from 'node:module'
import { realNow } from '../scheduler/real-time.ts'
import { currentTask } from '../scheduler/task.ts'
import { watchNodeAsyncWork } from './node-async-work.ts'
import { undoableReplace } from './replace.ts'
import { virtualRandom } from './virtual-random.ts'
import { virtualTimers } from './virtual-timers.ts'

const SECOND_NS = 1_000_000_000n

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
  const replace = undoableReplace(undo)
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
