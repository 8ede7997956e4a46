/** Writes the file with which `holdfast race` reproduces a confirmed race. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import type { Project } from './launch.ts'
import { digest, type HuntScenario, type StopCondition } from './model.ts'

export interface RecordedRace extends HuntScenario {
  readonly command: readonly string[]
  /** The working directory of the command, relative to the race file. */
  readonly root: string
  readonly allow: readonly string[]
  readonly entry: StopCondition
}

export const SECRETS_WARNING =
  'Race files contain the command line, the requests with their credentials (cookies, tokens, passwords), and all rows. Read them before you commit them.'

const SECRET_NAME = /^(?!\d)\w*(SECRET|TOKEN|PASSWORD|KEY|DATABASE_URL)\w*$/
/** Shorter secrets stay in the race file. A password such as `postgres` could match unrelated text. */
const SECRET_LENGTH_MIN = 16

export function isRecordedRace(file: string): boolean {
  return file.endsWith('.mjs') && /^export const recordedByHunt = /m.test(readFileSync(file, 'utf8'))
}

/** Writes the race file and returns its path, relative to the project. */
export function writeRaceFile(
  { command, root, allow, env }: Project,
  out: string,
  id: string,
  race: HuntScenario & { readonly entry: StopCondition },
): string {
  const folder = resolve(root, out)
  const words =
    [...new Set(id.split(' × '))]
      .join(' ')
      .toLowerCase()
      .match(/[a-z0-9]+/g) ?? []
  const file = join(folder, `${[words.join('-').slice(0, 80), digest(id).slice(0, 4)].join('-')}.race.mjs`)
  const recorded: RecordedRace = { command, root: relative(folder, root), allow, ...race }
  const { text, names } = withoutSecrets(printed(recorded, ''), env)
  mkdirSync(folder, { recursive: true })
  writeFileSync(
    file,
    `// Written by "holdfast hunt". Run this file with "npx holdfast race FILE", which fails until the race is fixed.
// The search starts "command", pauses it at "entry", loads the rows in "state", and interleaves the
// "actions". ${SECRETS_WARNING}
${names.length > 0 ? 'const { env } = process\n' : ''}${names.map((name) => `if (!env.${name}) throw new Error('this race needs the variable ${name}')\n`).join('')}export const recordedByHunt = ${text}\n`,
    { mode: 0o600 },
  )
  return relative(root, file)
}

/** Replaces secrets from the environment with `env.NAME` in all string values of `source`. */
function withoutSecrets(source: string, env: Project['env']): { text: string; names: string[] } {
  const secrets = Object.entries(env)
    .flatMap(([name, value = '']) =>
      SECRET_NAME.test(name) && value.length >= SECRET_LENGTH_MIN ? { name, value } : [],
    )
    .sort((a, b) => b.value.length - a.value.length)
  const names = new Set<string>()
  const expressionOf = (text: string): string => {
    const secret = secrets.find(({ value }) => text.includes(value))
    if (secret === undefined) return JSON.stringify(text)
    names.add(secret.name)
    return text.split(secret.value).map(expressionOf).join(` + env.${secret.name} + `)
  }
  const text = source.replace(/"[^"\\]*(?:\\.[^"\\]*)*":?/g, (one) =>
    one.endsWith(':') ? one : expressionOf(JSON.parse(one)),
  )
  return { text, names: [...names] }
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
