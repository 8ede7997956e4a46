/** Reads the upgrade steps from CHANGELOG.md. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '#support/checkout'
import { readBlocks } from '../docs/blocks.ts'
import { PREVIOUS } from './previous-release.ts'

export interface ChangelogStep {
  readonly heading: string
  /** The text of each `diff` block, before and after the change. */
  readonly diffs: readonly { readonly before: string; readonly after: string }[]
  /** The text of each `sh` block. */
  readonly commands: readonly string[]
}

/** Each `####` heading under "Upgrade steps" is a step. Only the sections after the previous release count. */
export function changelogSteps(): ChangelogStep[] {
  const sections = readFileSync(join(root, 'CHANGELOG.md'), 'utf8').split(/^## /m)
  const previous = sections.findIndex((section) => section.split(/\s/)[0] === PREVIOUS.version)
  if (previous === -1) throw new Error(`CHANGELOG.md has no section for ${PREVIOUS.version}`)
  return sections
    .slice(0, previous)
    .flatMap((section) => section.split(/^### /m).filter((part) => part.startsWith('Upgrade steps\n')))
    .flatMap((part) => part.split(/^#### /m).slice(1))
    .map((text) => {
      const blocks = (language: string) =>
        readBlocks(text).flatMap((block) => (block.info === language ? [block.text] : []))
      return {
        heading: text.slice(0, text.indexOf('\n')),
        diffs: blocks('diff').map((diff) => ({ before: without('+', diff), after: without('-', diff) })),
        commands: blocks('sh'),
      }
    })
}

function without(sign: '+' | '-', diff: string): string {
  return diff
    .split('\n')
    .flatMap((line) => (line.startsWith(sign) ? [] : [line.slice(1)]))
    .join('\n')
}
