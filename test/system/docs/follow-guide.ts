/**
 * Follows a guide in an empty folder, from top to bottom:
 *
 * - A block that begins with a comment such as `// app.ts` is saved as that file, and replaces an earlier one.
 * - A `text` block is the standard output of the block before it, which is such a file or an `sh` block.
 *   In that output, `…` stands for any text within a line.
 * - A block marked `sh fails` must exit with 1. An `sh` block without an output does not run.
 */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { type TempFolder, tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { readBlocks } from './blocks.ts'

export interface Guide {
  /** The path of a page in docs, without its extension. */
  readonly page: string
  /** If the page has tabs, the heading of the one to follow. */
  readonly tab?: string
  /** The packages that the page tells its reader to install, besides Holdfast. With `tsx`, its files run with that. With `pg`, it gets a DATABASE_URL, and its name as TEST_DATABASE. */
  readonly packages: readonly string[]
  /** The variables that the page reads, such as the address of a broker. */
  readonly env?: Readonly<Record<string, string>>
  /** Runs at the end, with the folder in which the page's files are saved. */
  afterwards?(folder: TempFolder): Promise<void>
}

/** Replaces npx, which takes longer to start than most of the programs take to run. */
export const NPX = `npx() {
  program=$1; shift
  case $program in
    tsx) node --import tsx "$@" ;;
    # npm does not link this command in a fresh clone, because it is not built yet.
    holdfast) node node_modules/holdfast/dist/cli/main.js "$@" ;;
    *) "${root}node_modules/.bin/$program" "$@" ;;
  esac
}`

export async function followGuide({ page, tab, packages, env, afterwards }: Guide): Promise<void> {
  using folder = tempFolder('guide')
  await using database = packages.includes('pg') ? await freshDatabase() : undefined
  linkPackages(folder.path, ...packages)
  writeFileSync(folder.file('package.json'), '{ "type": "module" }\n')
  const blocks = readBlocks(withOnlyTab(readFileSync(join(root, `docs/${page}.md`), 'utf8'), tab))
  expect.hasAssertions()

  for (const [i, { info, text }] of blocks.entries()) {
    const file = /^(?:\/\/|--) ([\w.-]+\.\w+)\n/.exec(text)?.[1]
    if (file !== undefined) writeFileSync(folder.file(file), `${text}\n`)
    const output = blocks[i + 1]
    if (output?.info !== 'text') continue
    const command = file === undefined ? text : `${packages.includes('tsx') ? 'npx tsx' : 'node'} ${file}`
    const run = spawnSync('sh', ['-ec', `${NPX}\n${command}`], {
      cwd: folder.path,
      env: {
        ...process.env,
        DATABASE_URL: database?.url,
        TEST_DATABASE: database?.url.split('/').at(-1),
        FORCE_COLOR: undefined,
        ...env,
      },
      encoding: 'utf8',
      timeout: 200_000,
    })
    expect(run.status, `${command}\n${run.stdout}${run.stderr}`).toBe(info === 'sh fails' ? 1 : 0)
    expect(run.stdout.trimEnd().split('\n'), command).toEqual(output.text.split('\n').map(expectedLine))
  }
  await afterwards?.(folder)
}

function withOnlyTab(markdown: string, tab: string | undefined): string {
  if (tab === undefined) return markdown
  const tabs = /^#### (\w+)$.*?(?=^#### |^<!-- end of tabs)/gms
  return markdown.replace(tabs, (text, heading) => (heading === tab ? text : ''))
}

export function expectedLine(line: string): unknown {
  if (!line.includes('…')) return line
  return expect.stringMatching(
    new RegExp(`^${line.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&').replaceAll('…', '.*')}$`),
  )
}
