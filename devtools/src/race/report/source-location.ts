/** Chooses the line of source code that a report shows for a statement. */
import { readFileSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { shapeOf } from '../../sql/format.ts'
import type { Frame, Step } from '../scheduler/task.ts'

export interface SourceLocation {
  readonly file: string
  /** Undefined if only the file is known. */
  readonly line: number | undefined
  /**
   * Set if an application class, such as `OrderView`, sent the statement through a method that it inherits from a
   * library. `line` then points to the definition of that class.
   */
  readonly className?: string | undefined
  /** The text of that line, or '' if the file cannot be read. */
  readonly source: string
}

/** Returns `file:line`, or only the file if the line is unknown. Appends any class name: `views.py:7 in OrderView`. */
export function placeText({ file, line, className }: SourceLocation): string {
  return `${file}${line === undefined ? '' : `:${line}`}${className === undefined ? '' : ` in ${className}`}`
}

/** Remembers the locations from traced runs, and applies them to the same statements of other runs. */
export class StepLocations {
  readonly #known = new Map<string, SourceLocation>()
  readonly #stacks = new Map<string, readonly Frame[]>()
  readonly #traced = new Set<string>()

  /** True if all of these statements have already occurred in a run with stack traces. */
  knows(steps: readonly Step[]): boolean {
    return keysOf(steps).every(([key = '']) => this.#traced.has(key))
  }

  learn(steps: readonly Step[]): void {
    const keys = keysOf(steps)
    for (const [key = ''] of keys) this.#traced.add(key)
    for (const task of new Set(steps.map((step) => step.task))) {
      const traced = steps.filter((step) => step.task === task && step.callStack !== undefined)
      const frames = chooseFrames(traced.map(({ text, callStack }) => [shapeOf(text), callStack?.() ?? []]))
      for (const [at, frame] of frames.entries()) {
        if (frame === undefined) continue
        const location = originalLocation(frame)
        for (const key of keys[steps.indexOf(traced[at] as Step)] ?? []) {
          this.#known.set(key, location)
          this.#stacks.set(key, traced[at]?.callStack?.() ?? [])
        }
      }
    }
  }

  stacksOf(steps: readonly Step[]): (readonly Frame[] | undefined)[] {
    return keysOf(steps).map((keys) => keys.map((key) => this.#stacks.get(key)).find(Boolean))
  }

  of(steps: readonly Step[]): (SourceLocation | undefined)[] {
    return keysOf(steps).map((keys) => keys.map((key) => this.#known.get(key)).find(Boolean))
  }
}

/**
 * Returns two keys per step, for finding the same statement in another run. The exact key means, for example, "the
 * second time that Alice sends this SQL", because she may send it from several lines. The fallback key has only the
 * task and the SQL.
 */
function keysOf(steps: readonly Step[]): string[][] {
  const counts = new Map<string, number>()
  return steps.map(({ task, text }) => {
    const key = `${task}\n${shapeOf(text)}`
    counts.set(key, (counts.get(key) ?? 0) + 1)
    return [`${key}\n${counts.get(key)}`, key]
  })
}

type Call = readonly [shape: string, frames: readonly Frame[]]

const placeOf = (frame: Frame | undefined): string => `${frame?.file}:${frame?.line}`

/**
 * Chooses the stack frame that the report shows for each statement of a task.
 * - Normally, it is a frame in the application's own code.
 * - If all statements come from one application line, that line just calls a library, so we show the library's lines.
 * - If an application class inherits the library's methods, we always show the class, because the fix belongs there.
 */
function chooseFrames(calls: readonly Call[]): (Frame | undefined)[] {
  const own = withoutHelpers(calls.map(([shape, frames]) => [shape, frames.filter(({ isOwn }) => isOwn)]))
  const inner = inHandlers(
    calls.map(([shape, frames]) => {
      const end = frames.findIndex(({ isOwn }) => isOwn)
      return [shape, end < 0 ? frames : frames.slice(0, end)]
    }),
  )
  const lines = (frames: readonly (Frame | undefined)[]): number =>
    new Set(frames.filter(Boolean).map(placeOf)).size
  const [first, second] = lines(own) > 1 || lines(inner) <= 1 ? [own, inner] : [inner, own]
  return first.map((frame, at) => (own[at]?.isClass ? own[at] : (frame ?? second[at])))
}

/**
 * Returns each statement's innermost frame that is not in a generic helper such as `query(sql)`. A line counts as a
 * helper if it sends different SQL for different callers.
 */
function withoutHelpers(calls: readonly Call[]): (Frame | undefined)[] {
  const callers = new Map<string, Map<string, Set<string>>>()
  for (const [shape, frames] of calls)
    for (const [at, frame] of frames.slice(0, -1).entries()) {
      const byCaller = callers.get(placeOf(frame)) ?? new Map<string, Set<string>>()
      const chain = frames
        .slice(at + 1, at + 1 + CALLER_FRAMES)
        .map(placeOf)
        .join()
      callers.set(placeOf(frame), byCaller.set(chain, (byCaller.get(chain) ?? new Set()).add(shape)))
    }
  const isHelper = (frame: Frame): boolean =>
    new Set([...(callers.get(placeOf(frame))?.values() ?? [])].map((shapes) => [...shapes].sort().join()))
      .size > 1
  return calls.map(([, frames]) => frames.find((frame) => !isHelper(frame)) ?? frames[0])
}

/**
 * Guesses which frame of each statement's stack belongs to the request handler. A library's lower layers send all SQL
 * through the same few lines, whereas a handler has a line for each query. So we pick the function that appears in the
 * stacks with the most distinct lines.
 */
function inHandlers(calls: readonly Call[]): (Frame | undefined)[] {
  // Identify a function by its file and the line that called it, because a frame may have no function name.
  const functionOf = (frames: readonly Frame[], at: number): string =>
    `${frames[at]?.file}\n${placeOf(frames[at + 1])}`
  const lines = new Map<string, Set<number>>()
  for (const [, frames] of calls)
    for (const [at, { line }] of frames.entries())
      lines.set(functionOf(frames, at), (lines.get(functionOf(frames, at)) ?? new Set()).add(line))
  const fallbacks = withoutHelpers(calls)
  return calls.map(([, frames], call) => {
    const counts = frames.map((_, at) => lines.get(functionOf(frames, at))?.size ?? 0)
    const most = Math.max(...counts)
    return most > 1 ? frames[counts.lastIndexOf(most)] : fallbacks[call]
  })
}

/** How many stack frames are compared to tell two callers apart. One is too few, because helpers call other helpers. */
const CALLER_FRAMES = 8

/** Applies the file's source map. Node does so only with `--enable-source-maps`. */
function originalLocation({ file, line, column, name, isClass }: Frame): SourceLocation {
  const inClass = isClass ? { className: name } : {}
  if (!line) return { file, line: undefined, source: '', ...inClass }
  const code = textOf(file)
  const lineOf = (text: string | undefined, at: number): string => text?.split('\n')[at - 1]?.trim() ?? ''
  try {
    const link = [...(code ?? '').matchAll(/^\/\/# sourceMappingURL=(\S+)/gm)].at(-1)?.[1]
    if (link !== undefined) {
      const isInline = link.startsWith('data:')
      const url = isInline ? pathToFileURL(file) : new URL(link, pathToFileURL(file))
      const payload = JSON.parse(
        String(isInline ? Buffer.from(link.replace(/^[^,]*,/, ''), 'base64') : readFileSync(url)),
      )
      const entry = new SourceMap(payload).findEntry(line - 1, column - 1)
      if ('originalSource' in entry) {
        const root = payload.sourceRoot ? `${payload.sourceRoot.replace(/\/$/, '')}/` : ''
        const original = fileURLToPath(new URL(root + entry.originalSource, url))
        const text =
          textOf(original) ?? payload.sourcesContent?.[payload.sources.indexOf(entry.originalSource)]
        // Published packages often have a map without its sources. The compiled line is then more useful.
        if (text)
          return {
            file: original,
            line: entry.originalLine + 1,
            source: lineOf(text, entry.originalLine + 1),
          }
      }
    }
  } catch {} // The map is missing or damaged, or it names a source that is not a file.
  return { file, line, source: lineOf(code, line), ...inClass }
}

export function textOf(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8')
  } catch {
    return undefined
  }
}
