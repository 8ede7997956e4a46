import { existsSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { type Invocation, textValue } from 'holdfast/internal/cli'
import { huntHtml } from '../../hunt/report/html.ts'
import { junitOf } from '../../hunt/report/junit.ts'
import type { HuntReport } from '../../hunt/report/report.ts'
import { sarifOf } from '../../hunt/report/sarif.ts'
import { writePage } from '../write-page.ts'

const FORMATS: Readonly<Record<string, (report: HuntReport) => string>> = {
  html: huntHtml,
  junit: junitOf,
  sarif: (report) => sarifOf(report, folderInRepository(process.cwd())),
}

/** Writes the files for --html, --junit and --sarif. */
export function writeReports(invocation: Invocation, report: HuntReport): void {
  for (const [option, format] of Object.entries(FORMATS)) {
    const path = textValue(invocation, option)
    if (path !== undefined) writePage(path, format(report))
  }
}

/** Returns the path of a folder within its Git repository, or '' if it is not in one. */
function folderInRepository(folder: string): string {
  for (let top = folder; top !== dirname(top); top = dirname(top))
    if (existsSync(join(top, '.git'))) return relative(top, folder)
  return ''
}
