/**
 * Formats the findings for code scanning, so that each appears on its line in a pull request. Pure.
 * @see https://docs.oasis-open.org/sarif/sarif/v2.1.0/sarif-v2.1.0.html
 */

import { join } from 'node:path'
import { shellWord } from 'holdfast/internal'
import { fails } from '../search/findings/entries.ts'
import { type HuntFinding, type ShownStep, shownSteps, summaryOf } from '../search/findings/finding.ts'
import { isNote } from '../search/findings/rank.ts'
import {
  allowTexts,
  coverageNotes,
  explanationOf,
  findingsOf,
  gapText,
  type HuntReport,
  isComplete,
  openGapsOf,
  pairText,
  reasonsOf,
  separateEntriesIn,
} from './report.ts'

/**
 * Returns the report as SARIF.
 * @param folder the path of the project within its repository
 */
export function sarifOf(report: HuntReport, folder: string): string {
  // GitHub ignores suppressions and would keep the alert open, so accepted findings are omitted.
  const failures = separateEntriesIn(report).filter(fails)
  const findings = [...failures.map(({ finding }) => finding), ...findingsOf(report, 'note')]
  const rules = [...new Set(findings.map(({ anomaly }) => anomaly))].map((anomaly) => ({
    id: ruleId(anomaly),
    ...(anomaly === 'half done' ? HALF_DONE_RULE : raceRule(anomaly)),
    help: { text: 'Run the race file with "npx holdfast race FILE". It fails until the code is fixed.' },
  }))
  const notifications = [
    ...report.problems,
    ...reasonsOf(report).map(({ text }) => text),
    ...(report.allowCommand === undefined ? [] : [allowTexts(report).join(' ')]),
    ...openGapsOf(report).map(gapText),
  ]
  const run = {
    tool: { driver: { name: 'holdfast hunt', rules } },
    invocations: [
      {
        executionSuccessful: isComplete(report),
        toolExecutionNotifications: [
          ...notifications.map((text) => ({ level: 'error', message: { text } })),
          ...coverageNotes(report).map((text) => ({ level: 'note', message: { text } })),
        ],
      },
    ],
    results: findings.map((finding) => resultOf(finding, folder)),
  }
  const log = { $schema: 'https://json.schemastore.org/sarif-2.1.0.json', version: '2.1.0', runs: [run] }
  return `${JSON.stringify(log, undefined, 2)}\n`
}

const HALF_DONE_RULE = {
  shortDescription: { text: 'A crash leaves a request half done' },
  fullDescription: { text: 'A request commits in several steps, and its retry cannot finish it.' },
  properties: { tags: ['correctness', 'reliability'] },
}

function raceRule(anomaly: string): object {
  return {
    shortDescription: { text: `Race condition: ${anomaly}` },
    fullDescription: {
      text: 'Two concurrent requests have an outcome that they cannot have one after the other.',
    },
    properties: { tags: ['correctness', 'concurrency', 'external/cwe/cwe-362'] },
  }
}

function ruleId(anomaly: string): string {
  return `${anomaly === 'half done' ? 'crash' : 'race'}/${anomaly.replaceAll(' ', '-')}`
}

function resultOf(finding: HuntFinding, folder: string): object {
  const { id, rank, anomaly, remedy, file } = finding
  const placeOf = (path: string, startLine: number | undefined): object => ({
    physicalLocation: {
      artifactLocation: { uri: join(folder, path).split('/').map(encodeURIComponent).join('/') },
      region: startLine === undefined ? undefined : { startLine },
    },
  })
  const locationOf = ({ request, action, location }: ShownStep): object[] =>
    location === undefined
      ? []
      : [{ ...placeOf(location.file, location.line), message: { text: `${request} ${action}` } }]
  const steps = shownSteps(finding)
  // A pull request can show only files of the repository, so skip the lines of dependencies. Every result needs a
  // location, so fall back to the race file or to `package.json`.
  const own = steps.filter(
    ({ location }) => location !== undefined && !/node_modules|site-packages|\/gems\//.test(location.file),
  )
  const [main = placeOf(file ?? 'package.json', 1)] = own.slice(-1).flatMap(locationOf)
  const sentences = [
    `${pairText(finding)}: ${summaryOf(finding)}`,
    ...explanationOf(finding),
    `Remedy: ${remedy}`,
  ]
  const text = [
    ...sentences,
    ...(file === undefined ? [] : [`Repeat: npx holdfast race ${shellWord(file)}`]),
  ].join('\n')
  return {
    ruleId: ruleId(anomaly),
    level: isNote(rank) ? 'note' : 'error',
    // Escape brackets, because they would start a link in a SARIF message.
    message: { text: text.replace(/[[\]]/g, '\\$&') },
    locations: [main],
    relatedLocations: steps.flatMap(locationOf).map((location, at) => ({ id: at + 1, ...location })),
    partialFingerprints: { 'holdfastFinding/v1': id },
  }
}
