/** `holdfast hunt --example` runs a hunt on the application in this package's `example` folder. */
import { spawn } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, rmSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Command, hasFlag, type Invocation, textValue, usageError } from 'holdfast/internal/cli'

const FOLDER = 'hunt-example'

/** Adds the `--example` option to the `hunt` command. */
export function withExample(hunt: Command): Command {
  return {
    ...hunt,
    options: {
      example: {
        type: 'boolean',
        summary: `copy a small application to ${FOLDER}, hunt it on a temporary PostgreSQL, and open the report`,
      },
      ...hunt.options,
    },
    examples: [{ line: 'holdfast hunt --example', does: 'try it without an application' }, ...hunt.examples],
    run: (invocation) =>
      hasFlag(invocation, 'example') ? runExample(hunt, invocation) : hunt.run(invocation),
  }
}

async function runExample(hunt: Command, invocation: Invocation): ReturnType<Command['run']> {
  const { values, positionals, io } = invocation
  if (positionals.length > 0 || values.serve !== undefined || values.store !== undefined)
    throw usageError('--example brings its own application and database: omit COMMAND, --serve and --store')
  copyExample()
  const html = textValue(invocation, 'html') ?? join(FOLDER, 'report.html')
  const report = await hunt.run({
    io,
    positionals: ['node', '--test', `--test-reporter=./${FOLDER}/failures.mjs`, join(FOLDER, 'app.test.mjs')],
    values: { out: join(FOLDER, 'races'), ...values, html, store: 'temporary' },
  })
  io.err(`holdfast: the report is in ${html}\n`)
  const opener = process.platform === 'darwin' ? 'open' : 'xdg-open'
  const browser = io.env.BROWSER || (process.stdout.isTTY && opener)
  // Ignore a failure to open the browser, because the report's path has already been printed.
  if (browser)
    spawn(browser, [resolve(html)], { stdio: 'ignore', detached: true })
      .on('error', () => {})
      .unref()
  return report
}

/** Copies the example without overwriting existing files, so that the user can fix the race and hunt again. */
function copyExample(): void {
  const example = fileURLToPath(new URL('../../../example', import.meta.url))
  if (existsSync(FOLDER) && !existsSync(join(FOLDER, 'app.test.mjs')))
    throw usageError(`the folder ${FOLDER} exists, but is not the example: rename it`)
  cpSync(example, FOLDER, { recursive: true, force: false })
  // The project may not have these packages, for example if npx has installed the tools elsewhere.
  const pg = dirname(createRequire(import.meta.url).resolve('pg/package.json'))
  mkdirSync(join(FOLDER, 'node_modules'), { recursive: true })
  for (const [name, target] of Object.entries({ pg, 'holdfast-devtools': dirname(example) })) {
    const link = join(FOLDER, 'node_modules', name)
    rmSync(link, { force: true })
    symlinkSync(target, link, 'junction')
  }
}
