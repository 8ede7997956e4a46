import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, rmdirSync, rmSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { UsageError } from './arguments.ts'

/**
 * Checks that the output paths are writable, so that a bad path fails before the run instead of after it.
 * @throws UsageError
 */
export function checkOutputPaths({
  htmlFile,
  historyFile,
  keepFolder,
}: {
  readonly htmlFile: string | undefined
  readonly historyFile: string | undefined
  readonly keepFolder: string | undefined
}): void {
  if (htmlFile !== undefined) tryTo(() => openForWriting(htmlFile), `--html: ${htmlFile}`)
  if (historyFile !== undefined) tryTo(() => openForWriting(historyFile), `--history: ${historyFile}`)
  if (keepFolder !== undefined) tryTo(() => makeFolder(resolve(keepFolder)), `--keep: ${keepFolder}`)
}

/** Tests write access without changing the file, because the run may be interrupted. */
function openForWriting(file: string): void {
  const was = existsSync(file)
  closeSync(openSync(file, 'a'))
  if (!was) rmSync(file)
}

/**
 * Creates a folder and checks that it is writable. Creates one level at a time, because `mkdirSync` with
 * `recursive` loops forever below a folder such as /proc.
 */
function makeFolder(folder: string): void {
  if (!existsSync(folder)) {
    makeFolder(dirname(folder))
    mkdirSync(folder)
  }
  rmdirSync(mkdtempSync(join(folder, '.holdfast-')))
}

function tryTo(write: () => unknown, what: string): void {
  try {
    write()
  } catch (error) {
    throw new UsageError(`${what} cannot be written: ${(error as Error).message}`)
  }
}
