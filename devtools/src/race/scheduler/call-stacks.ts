/**
 * Records which code sent each statement.
 *
 * Pools and ORMs send statements from callbacks, whose stacks no longer contain the application's frames. So while
 * `traceCallStacks` runs, we record for each promise and timer the stack that created it, and its parent async
 * resource. That chain leads back to the application. Tracing is slow, so it is used only to replay a finding.
 */
import { createHook, executionAsyncResource } from 'node:async_hooks'
import { existsSync } from 'node:fs'
import { isAbsolute } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isUsersFile } from 'holdfast/internal'
import { currentTask, type Frame } from './task.ts'

interface Origin {
  /** V8 formats the stack when it is first read, using the source maps of Node or the test runner. */
  stack?: string
  frames?: readonly Frame[]
  readonly parent: Origin | undefined
}

const MAX_FRAMES = 40
/** How many asynchronous calls are followed back from a statement. */
const MAX_ORIGINS = 60

/** Drivers, ORMs and similar packages. Their frames are skipped, because they only forward statements. */
const PLUMBING = new RegExp(
  [
    /[\\/]node_modules[\\/](pg(-[\w-]+)?|postgres|knex|tarn|kysely|typeorm|drizzle-orm|sequelize(-pool)?)[\\/]/,
    /[\\/]node_modules[\\/](objection|slonik|think-model(-\w+)?|bluebird|tslib|rxjs|holdfast(-devtools)?)[\\/]/,
    /[\\/]node_modules[\\/](@(prisma|mikro-orm|opentelemetry|sequelize|vitest)[\\/][^\\/]+)[\\/]/,
  ]
    .map(({ source }) => source)
    .join('|'),
)

let origins: WeakMap<object, Origin> | undefined

export function isTracing(): boolean {
  return origins !== undefined
}

/** Runs `work` with tracing enabled, which `callStack` requires. */
export async function traceCallStacks<T>(
  work: () => Promise<T>,
  isTraced = (): boolean => currentTask.getStore() !== undefined,
): Promise<T> {
  const hook = createHook({
    init(_id, _type, _trigger, resource) {
      if (isTraced()) origins?.set(resource, originHere())
    },
  })
  origins = new WeakMap()
  hook.enable()
  try {
    return await work()
  } finally {
    hook.disable()
    origins = undefined
  }
}

/**
 * Returns a function that lists the callers, innermost first: the nearest frames in dependencies, followed by
 * the nearest frames in the application. Returns undefined outside `traceCallStacks`.
 */
export function callStack(): (() => readonly Frame[]) | undefined {
  if (origins === undefined) return undefined
  const start = originHere()
  return () => {
    let nearest: readonly Frame[] = []
    let origin: Origin | undefined = start
    for (let count = 0; origin !== undefined && count < MAX_ORIGINS; count += 1, origin = origin.parent) {
      origin.frames ??= framesOf(origin.stack ?? '')
      if (nearest.length === 0) nearest = origin.frames
      const own = origin.frames.filter(({ isOwn }) => isOwn)
      if (own.length > 0) return nearest === origin.frames ? nearest : [...nearest, ...own]
    }
    return nearest
  }
}

function originHere(): Origin {
  const origin: Origin = { parent: origins?.get(executionAsyncResource()) }
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = MAX_FRAMES
  Error.captureStackTrace(origin, originHere)
  Error.stackTraceLimit = stackTraceLimit
  return origin
}

/** Matches `at NAME (PLACE)` and `at PLACE`. A path may contain parentheses. */
const FRAME = /^\s*at (?:.*? \((.+):(\d+):(\d+)\)|(?:async )?(.+):(\d+):(\d+))$/
/** Captures a frame's function name, without additions such as `async`, `Object.` and `[as alias]`. */
const FUNCTION = /^\s*at (?:async )?(?:(?:Object|Module|Function|Proxy)\.)?(.*?)(?: \[as .*\])? \(.*\)$/

function framesOf(stack: string): Frame[] {
  return String(stack)
    .split('\n')
    .flatMap((text) => {
      const [name = '', line, column] = FRAME.exec(text)?.slice(1).filter(Boolean) ?? []
      const file = name.startsWith('file:///') ? fileURLToPath(name) : name
      if (!isAbsolute(file) || PLUMBING.test(file)) return []
      const isOwn = isUsersFile(file)
      // The source map of a dependency can point into the project, at a file that is not there.
      if (isOwn && !existsSync(file)) return []
      // Skip Holdfast's own frames when it is linked from a checkout: they are neither the user's nor in node_modules.
      if (!isOwn && !file.includes('node_modules')) return []
      return { file, line: Number(line), column: Number(column), isOwn, name: FUNCTION.exec(text)?.[1] }
    })
}
