import { expect, it } from 'vitest'
import { installVirtualGlobals } from '../../../src/race/sandbox/virtual-globals.ts'
import { currentTask, Task } from '../../../src/race/scheduler/task.ts'

type Start = (note: () => void, task: Task) => unknown

it.each<[string, number[], Start]>([
  ['overlaps concurrent timers', [100, 200], (note) => [setTimeout(note, 100), setTimeout(note, 200)]],
  [
    'does not move the clock for an overdue timer',
    [150],
    (note, task) => {
      setTimeout(note, 100)
      task.pause(150)
    },
  ],
  [
    'postpones a refreshed timer',
    [160],
    (note, task) => {
      const timer = setTimeout(note, 100)
      task.pause(60)
      timer.refresh()
    },
  ],
  [
    'restarts a fired timer on refresh',
    [100, 250],
    (note) => {
      const timer = setTimeout(note, 100)
      setTimeout(() => timer.refresh(), 150)
    },
  ],
  ['does not restart a cleared timer', [], (note) => setTimeout(note, 100).close().refresh()],
  [
    'clears only the timer with the given id',
    [200],
    (note) => {
      const [id] = [+setTimeout(note, 100), +setTimeout(note, 200)]
      clearTimeout(id)
    },
  ],
  [
    'clears an interval by its id as a string',
    [100, 200],
    (note) => {
      const id = String(setInterval(note, 100))
      setTimeout(() => clearInterval(id), 250)
    },
  ],
  ['clears a disposed timer', [], (note) => setTimeout(note, 100)[Symbol.dispose]()],
])('%s', (_name, expectedMs, start) => {
  const task = new Task('alice', 0, Math.random, 0)
  const firedMs: number[] = []
  const undo = installVirtualGlobals()
  try {
    currentTask.run(task, () => start(() => firedMs.push(Date.now()), task))
    for (let step = 0; step < 10; step += 1)
      task.pending
        .sort((a, b) => (a.dueMs ?? 0) - (b.dueMs ?? 0))
        .shift()
        ?.resolve(undefined)
  } finally {
    undo()
  }
  expect(firedMs).toEqual(expectedMs)
})
