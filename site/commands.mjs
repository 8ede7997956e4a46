/** Generates the page of all commands from the definitions behind `--help`. */
import '../scripts/from-sources.mjs'

// The package does not export its commands, so they are loaded from the sources.
const load = (path) => import(new URL(`../${path}`, import.meta.url).href)
const { toolCommands } = await load('devtools/src/cli/index.ts')
const { commandSections } = await load('src/cli/commands.ts')
const { STORE_OPTIONS } = await load('src/cli/open-store.ts')

const escaped = (text) => text.replace(/[<|*_]|\{\{/g, (sign) => `&#${sign.charCodeAt(0)};${sign.slice(1)}`)

export function commandsPage() {
  const sections = Object.entries({ 'Find races:': toolCommands, ...commandSections })
  return [
    '# All commands',
    'Each command prints the same text with `--help`. [Command line](/reference/cli.md) describes what they have in common.',
    ...sections.flatMap(([heading, commands]) => [
      `## ${heading.replace(':', '')}`,
      ...commands.map(describe),
    ]),
  ].join('\n\n')
}

function describe({ name, summary, description = '', exitCodes = '', options, examples }) {
  const rows = Object.entries(options)
    .filter(([option, spec]) => STORE_OPTIONS[option] !== spec)
    .map(([option, { value, summary }]) => {
      const usage = ['--'.concat(option), value].join(' ').trim().replaceAll('|', '\\|')
      return `| \`${usage}\` | ${escaped(summary)} |`
    })
  return [
    `### ${name}`,
    escaped(`${summary[0].toUpperCase()}${summary.slice(1)}. ${description} ${exitCodes}`),
    ['```sh', ...examples.flatMap(({ line, does }) => [`# ${does}`, line]), '```'].join('\n'),
    rows.length > 0 ? ['| option | meaning |', '| --- | --- |', ...rows].join('\n') : '',
  ].join('\n\n')
}
