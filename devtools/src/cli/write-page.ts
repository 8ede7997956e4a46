import { writeFileSync } from 'node:fs'
import { CliError, EXIT } from 'holdfast/internal/cli'

/** Writes the report for `--html OUT`. Throws a CliError if the file cannot be written. */
export function writePage(path: string, html: string): void {
  try {
    writeFileSync(path, html)
  } catch (error) {
    throw new CliError(
      'HTML_UNWRITABLE',
      EXIT.unreachable,
      `${path} cannot be written: ${(error as Error).message}`,
    )
  }
}
