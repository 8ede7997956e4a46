import { findSourceMap } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isError, toInspectable } from '../errors/thrown.ts'

interface UsersFrame {
  /** The line of the stack trace, without indentation. */
  readonly text: string
  readonly file: string
  readonly line: number
}

const ABSOLUTE = String.raw`(?:file://|/|[A-Za-z]:[\\/])`
const ABSOLUTE_PATH = new RegExp(`^${ABSOLUTE}`)
/**
 * A stack frame has the form `at LOCATION` or `at NAME (LOCATION)`. Paths may contain parentheses, so the two
 * forms are distinguished by whether the line ends with `)`.
 */
const UNNAMED_FRAME = new RegExp(String.raw`^at (?:async )?(${ABSOLUTE}.*):(\d+):\d+$`)
const NAMED_FRAME = new RegExp(String.raw`^at (?!.* \(eval at ).*? \((${ABSOLUTE}.*):(\d+):\d+\)$`)

/**
 * Returns the frames of an error that are in the user's code, innermost first. Omits Node, Holdfast and other
 * dependencies. Uses V8's call sites if the error still has them, and otherwise the text of its stack trace.
 */
export function usersFrames(error: unknown): UsersFrame[] {
  const { stack, sites } = readStack(error)
  const frames =
    sites?.map(frameOfSite) ?? (typeof stack === 'string' ? stack.split('\n').map(frameOfText) : [])
  return frames.flatMap((frame) => {
    const file = pathOf(frame.file)
    return file !== undefined && isUsersFile(file) ? [{ ...frame, file }] : []
  })
}

const completed = new WeakSet<object>()
const frameless = new WeakSet<object>()

/**
 * Builds an error that gets its frames, unformatted, from `appendCallers` when it leaves its transaction. Use it for
 * timeouts, whose own frames only show a timer. An overloaded process has thousands of them per second, and
 * formatting a stack trace costs more than a transaction.
 */
export function withoutFrames<E extends Error>(create: () => E): E {
  const error = withFrameLimit(0, create)
  frameless.add(error)
  return error
}

/** A library calls its driver from so deep that V8's usual ten frames do not reach the application. */
const DEEP_FRAMES = 100

/** Builds an error whose trace has only the application's frames, if there are any. */
export function withUsersFrames<E extends Error>(create: () => E): E {
  const error = withFrameLimit(DEEP_FRAMES, create)
  const frames = usersFrames(error).map(({ text }) => `\n    ${text}`)
  if (frames.length > 0) error.stack = `${error.name}: ${error.message}${frames.join('')}`
  return error
}

function withFrameLimit<E>(limit: number, create: () => E): E {
  const { stackTraceLimit } = Error
  Reflect.set(Error, 'stackTraceLimit', limit)
  try {
    return create()
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
  }
}

/**
 * Appends the functions that have called or await the current one to the stack trace of `error`. A driver creates
 * its errors while it reads a socket, so their traces lack the code that has sent the statement. Other errors
 * arise so deep in Holdfast that V8's ten frames do not reach the application. The existing frames stay first,
 * because failures are grouped by them.
 *
 * V8 lists the awaiting functions only in an async function, after an `await`. Pass `isLast` where the error
 * leaves its transaction, so that an error that is thrown again does not collect unrelated callers.
 */
export function appendCallers(error: unknown, { isLast = false } = {}): void {
  if (frameless.has(error as Error)) {
    if (!isLast) return
    frameless.delete(error as Error)
    Error.captureStackTrace(error as Error, appendCallers)
    return
  }
  const here = { stack: '' }
  Error.captureStackTrace(here, appendCallers)
  const frames = String(here.stack).match(/\n {4}at (?!.*\bnode:).*/g) ?? []
  const callers = frames.filter((frame) => !isOwnFile(pathOf(frameOfText(frame).file) ?? ''))
  if (callers.length === 0 || toInspectable(error) !== error || !isError(error) || completed.has(error))
    return
  if (isLast) completed.add(error)
  const { stack } = error
  if (typeof stack === 'string')
    Reflect.set(error, 'stack', stack + callers.filter((frame) => !stack.includes(frame)).join(''))
}

/** The path of this module, as a source file or as a part of the built package. */
const OWN_PATH =
  /^(.*[\\/])(?:src[\\/]core[\\/]diagnostics[\\/]users-frames|dist[\\/]holdfast-chunks[\\/][\w-]+)\.\w+$/

let own: { readonly root: string; readonly folders: readonly string[] } | undefined

/**
 * Returns the folders that contain the code of `holdfast` and `holdfast-devtools`, which are outside
 * node_modules if an application links to a checkout. Both `dist` and `src` are included, because source maps
 * point to `src`. Returns no folders if Holdfast is bundled into the application, because its code then has
 * no path of its own.
 */
function findOwnFolders(): NonNullable<typeof own> {
  const [, root] = OWN_PATH.exec(pathOf(import.meta.url ?? '') ?? '') ?? []
  if (root === undefined) return { root: '', folders: [] }
  const folders = ['src/', 'dist/', 'devtools/src/', 'devtools/dist/'].map((folder) => join(root, folder))
  return { root, folders }
}

/**
 * Shortens the path in one of Holdfast's frames to `holdfast:src/…`, like Node's `node:…`. A checkout can have any
 * name, so another machine could not otherwise tell its `src` from the application's.
 */
export function markOwnFrame(frame: string): string {
  own ??= findOwnFolders()
  const { file } = frameOfText(`at ${frame}`)
  const path = pathOf(file)
  if (path === undefined || !isOwnFile(path)) return frame
  const inPackage = path.slice(own.root.length)
  return frame.replace(file, () => `holdfast:${inPackage}`)
}

/** Returns whether an absolute path belongs neither to Holdfast nor to another dependency. */
export function isUsersFile(path: string): boolean {
  return !/[\\/]node_modules[\\/]/.test(path) && !isOwnFile(path)
}

function isOwnFile(path: string): boolean {
  own ??= findOwnFolders()
  return own.folders.some((folder) => path.startsWith(folder))
}

/**
 * Reads `error.stack`. V8 passes the call sites to `Error.prepareStackTrace` at the first read, and then
 * keeps only the text. Test runners replace that function to apply source maps that Node does not know. In
 * that case only the formatted text has the correct line numbers, so this function returns no call sites.
 */
function readStack(error: unknown): { stack: unknown; sites: NodeJS.CallSite[] | undefined } {
  const format = Error.prepareStackTrace
  let sites: NodeJS.CallSite[] | undefined
  if (format?.name === 'ErrorPrepareStackTrace') {
    Error.prepareStackTrace = (formatted, given) => {
      if (formatted === error) sites = given
      return format(formatted, given)
    }
  }
  try {
    const stack = (error as { stack?: unknown } | null | undefined)?.stack
    return { stack, sites }
  } finally {
    Error.prepareStackTrace = format
  }
}

/** Call sites have positions in the compiled code, so this function applies the file's source map. */
function frameOfSite(site: NodeJS.CallSite): UsersFrame {
  const text = `at ${site}`
  const file = site.getFileName() ?? ''
  const line = site.getLineNumber() ?? 1
  const column = site.getColumnNumber() ?? 1
  const entry = findSourceMap(file)?.findEntry(line - 1, column - 1)
  if (entry === undefined || !('originalSource' in entry) || !entry.originalSource)
    return { text, file, line }
  const source = pathOf(entry.originalSource) ?? entry.originalSource
  const place = `${source}:${entry.originalLine + 1}:${entry.originalColumn + 1}`
  return {
    text: text.replace(`${file}:${line}:${column}`, () => place),
    file: source,
    line: entry.originalLine + 1,
  }
}

function frameOfText(indented: string): UsersFrame {
  const text = indented.trim()
  const [, file = '', line] = UNNAMED_FRAME.exec(text) ?? NAMED_FRAME.exec(text) ?? []
  return { text, file, line: Number(line) }
}

/** Returns undefined if `name` is neither an absolute path nor the URL of a local file. */
function pathOf(name: string): string | undefined {
  if (!ABSOLUTE_PATH.test(name)) return undefined
  try {
    return name.startsWith('file:') ? fileURLToPath(name) : name
  } catch {
    return undefined
  }
}
