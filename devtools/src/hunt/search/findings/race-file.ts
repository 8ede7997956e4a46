/** Writes the file with which `holdfast race` reproduces a confirmed race. */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, relative, resolve } from 'node:path'
import type { CrashScenario, HuntScenario, StopCondition } from '../../model.ts'
import { forkEntries, imagesOf } from '../../plan/images.ts'
import type { Project } from '../../record/launch.ts'
import { type Secrets, withoutSecrets } from '../../record/secrets.ts'

export type RecordedRace = (HuntScenario | CrashScenario) & Origin

interface Origin {
  readonly command: readonly string[]
  readonly serve?: string | undefined
  /** True if the recording used a temporary server. */
  readonly isTemporary?: boolean | undefined
  /** The working directory of the command, relative to the race file. */
  readonly root: string
  readonly allow: readonly string[]
  readonly entry: StopCondition
}

export function isRecordedRace(file: string): boolean {
  return file.endsWith('.mjs') && /^export const recordedByHunt = /m.test(readFileSync(file, 'utf8'))
}

export function raceFileOf(root: string, out: string, id: string): string {
  return resolve(root, out, `${id}.race.mjs`)
}

/** Writes the race file and returns its path, relative to the project. */
export function writeRaceFile(
  { command, serve, isTemporary, root, allow }: Project,
  { out, id, secrets }: { readonly out: string; readonly id: string; readonly secrets: Secrets },
  race: (HuntScenario | CrashScenario) & Pick<Origin, 'entry'>,
): string {
  const file = raceFileOf(root, out, id)
  const folder = dirname(file)
  const recorded: RecordedRace = {
    command: serve === undefined ? command : [],
    serve,
    isTemporary,
    root: relative(folder, root),
    allow,
    ...race,
    ...(race.entry.isForked && { entry: forkEntries(imagesOf(race))[race.entry.tests ? 0 : 1] }),
  }
  const rows = race.isInOwnTest ? 'uses the request and the rows of that test' : 'loads the rows in "state"'
  const ids = race.borrowedIds === undefined ? '' : ' with the "borrowedIds" of that test'
  const start = race.entry.isForked
    ? 'runs the tests of "entry", forks them at its calls'
    : `starts two copies of ${serve === undefined ? '"command", pauses them at "entry"' : '"serve"'}, ${rows}${ids}`
  mkdirSync(folder, { recursive: true })
  writeFileSync(
    file,
    `// Written by "holdfast hunt". Run this file with "npx holdfast race FILE", which fails until the code is fixed.
// The search ${start}, and ${'sessions' in race ? 'retries the first of the "actions" after each commit' : 'interleaves the "actions"'}.
// The file holds only the tables and headers that this needs. {{env.NAME}} stands for a secret of the application.
export const recordedByHunt = ${printed(withoutSecrets(recorded, secrets), '')}\n`,
  )
  return relative(root, file)
}

/** Formats a value as a JavaScript literal, with one line per database row. */
function printed(value: unknown, indent: string): string {
  const isNested = (one: unknown): one is object => typeof one === 'object' && one !== null
  if (!isNested(value) || (Array.isArray(value) && !value.some(isNested))) return JSON.stringify(value)
  const lines = Object.entries(value)
    .filter(([, one]) => one !== undefined)
    .map(
      ([key, one]) =>
        `${indent}  ${Array.isArray(value) ? '' : `${JSON.stringify(key)}: `}${printed(one, `${indent}  `)},\n`,
    )
  return Array.isArray(value) ? `[\n${lines.join('')}${indent}]` : `{\n${lines.join('')}${indent}}`
}
