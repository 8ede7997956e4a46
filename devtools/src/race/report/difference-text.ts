/** Describes a finding in plain sentences that include the actual values. */

import { oneLine, plural } from 'holdfast/internal'
import {
  fieldChanges,
  harmOf,
  isOnlyCombination,
  type OutcomeChange,
  tellingChanges,
} from '../oracle/difference.ts'
import { byHarm } from '../oracle/harm.ts'
import { cut } from './escape-text.ts'
import type { RaceFinding } from './report.ts'

/** Marks the summary row of a large table, as in `account (unchanged)`. */
const UNCHANGED = ' (unchanged)'

/** Longer values are truncated. The HTML report and `--full` show the complete rows. */
const VALUE_MAX = 60

export function headline(finding: RaceFinding, tasks: readonly string[]): string {
  const { deadlock, violated, explanation, difference } = finding
  if (violated) return oneLine(explanation)
  if (deadlock !== undefined) {
    const stuck = [...new Set(deadlock.map(({ task }) => task))]
    return oneLine(`${joinTaskNames(stuck)} wait for each other (deadlock)${victims(finding, tasks)}`)
  }
  const refusal = missingSerialError(finding)
  if (refusal !== undefined)
    return oneLine(
      `${joinTaskNames(tasks)} ${tasks.length === 2 ? 'both' : 'all'} succeed, ` +
        `but in any serial order one of them fails with "${refusal}"`,
    )
  const [first, ...others] = sortedChanges(finding)
  if (first === undefined) return oneLine(explanation)
  const more = others.length === 0 ? '' : `, and ${plural(others.length, 'more difference')}`
  const text = `${changeText(first)}${more}`
  // If the value would be correct in another serial order, say which order we are comparing with.
  return difference !== undefined && isOnlyCombination(difference)
    ? oneLine(`the other rows are as after ${difference.order.join(', then ')}, but ${text}`)
    : text
}

/** Sorts the changes by harm, worst first. In a tie, tables that the racing steps wrote come first. */
export function sortedChanges({ difference, steps, responsible }: RaceFinding): OutcomeChange[] {
  const written = steps.flatMap(({ number, writes }) => (responsible.includes(number) ? writes : []))
  const isElsewhere = (change: OutcomeChange): number =>
    Number(change.kind === 'result' || !written.includes(change.table.replace(/^.*\./, '')))
  return [...(difference === undefined ? [] : tellingChanges(difference))].sort(
    (a, b) => byHarm(harmOf(a), harmOf(b)) || isElsewhere(a) - isElsewhere(b) || weight(a) - weight(b),
  )
}

/** If all tasks succeeded although one of them fails in every serial order, returns the error that was expected. */
export function missingSerialError({ outcome, serial }: RaceFinding): string | undefined {
  if (outcome.errors.some((error) => error !== undefined)) return undefined
  const errors = serial.map((one) => one.outcome.errors.find((error) => error !== undefined))
  const [first] = errors
  return first !== undefined && errors.every((error) => error !== undefined)
    ? shortErrorMessage(first)
    : undefined
}

function victims({ outcome }: RaceFinding, tasks: readonly string[]): string {
  const failed = tasks.filter((_, task) => outcome.errors[task] !== undefined)
  return failed.length === 0 ? '' : `, and ${joinTaskNames(failed)} ${failed.length === 1 ? 'fails' : 'fail'}`
}

/** Returns a sort key. Extra and missing rows are the most informative changes, so they come first. */
function weight(change: OutcomeChange): number {
  if (change.kind === 'result') return change.error === undefined && change.insteadError === undefined ? 3 : 2
  return change.kind === 'row' ? 1 : 0
}

/** Describes one change, for example `stock_level 1: stock is 25 instead of 20`. */
export function changeText(change: OutcomeChange): string {
  switch (change.kind) {
    case 'row': {
      const [count] = change.columns
      // The unchanged rows of a large table are only counted.
      if (change.table.endsWith(UNCHANGED) && count !== undefined)
        return `${change.table.slice(0, -UNCHANGED.length)}: ${count.is} rows are unchanged instead of ${count.instead}`
      // Timestamps come last: they differ after almost every lost write and explain little.
      const isInstant = ({ is }: { readonly is: unknown }): number => Number(String(is).startsWith('<now'))
      const fields = change.columns.flatMap(({ column, is, instead }) => fieldChanges(is, instead, column))
      const sorted = fields.sort((a, b) => isInstant(a) - isInstant(b))
      const rest = sorted.length - 3
      const texts = sorted
        .slice(0, 3)
        .map(({ path, is, instead }) => `${path} is ${contrast(formatValue, is, instead)}`)
      const row = change.row === '' ? '' : ` ${cut(change.row, VALUE_MAX)}`
      return oneLine(
        `${change.table}${row}: ${texts.join(', ')}${rest > 0 ? `, and ${rest} more columns` : ''}`,
      )
    }
    case 'surplus row':
    case 'missing row': {
      const what = plural(change.times, 'row')
      const word = change.kind === 'surplus row' ? 'too many' : 'missing'
      return oneLine(`${change.table}: ${what} ${word} (${rowText(change.values)})`)
    }
    case 'result':
      return oneLine(resultText(change))
  }
}

function resultText(change: Extract<OutcomeChange, { kind: 'result' }>): string {
  const { task, value, error, insteadValue, insteadError, fields } = change
  const [field] = [...fields].sort(
    (a, b) => Number(b.path.startsWith('status')) - Number(a.path.startsWith('status')),
  )
  if (field !== undefined && field.path !== '') {
    const values = contrast(formatValue, field.is, field.instead)
    if (/^status(Code)?$/.test(field.path)) return `${task} returned status ${values}`
    return (
      `result of ${task}: ` +
      `${field.path} is ${values}${fields.length > 1 ? `, and ${plural(fields.length - 1, 'more field')}` : ''}`
    )
  }
  if (error === undefined && insteadError === undefined)
    return `${task} returned ${contrast(formatJson, value, insteadValue)}`
  if (error === undefined)
    return `${task} succeeded instead of failing with "${shortErrorMessage(insteadError as string)}"`
  if (insteadError === undefined)
    return `${task} failed with "${shortErrorMessage(error)}" instead of succeeding`
  return `${task} failed with "${shortErrorMessage(error)}" instead of "${shortErrorMessage(insteadError)}"`
}

/** Returns a text like `25 instead of 20`. If long strings start alike, shows the part that differs. */
function contrast<Value>(show: (value: Value) => string, is: Value, instead: Value): string {
  const texts = [show(is), show(instead)]
  const [one, other] = [is, instead].map((value) => withoutNames(JSON.stringify(value) ?? ''))
  if (one === other) return `${texts[0]}, but not the same one as in a serial order`
  const isCut = typeof is === 'string' && typeof instead === 'string' && is.length > VALUE_MAX
  if (texts[0] !== texts[1] || !isCut) return texts.join(' instead of ')
  let at = 0
  while (at < is.length && is[at] === instead[at]) at += 1
  const from = Math.max(0, at - VALUE_MAX / 3)
  return [is, instead]
    .map((text) => `'…${cut(withoutNames(text.slice(from)), VALUE_MAX)}'`)
    .join(' instead of ')
}

/** Removes the generic prefix from a text like `Error: not enough money`. */
function shortErrorMessage(error: string): string {
  return cut(error.replace(/^Error: /, ''), 2 * VALUE_MAX)
}

function rowText(values: Readonly<Record<string, unknown>>): string {
  const columns = Object.entries(values).filter(
    ([, value]) =>
      value !== null && value !== '' && !hasPlaceholder(value) && !/^\d{4}-\d\d-\d\dT/.test(String(value)),
  )
  const texts = columns.slice(0, 4).map(([column, value]) => `${column} ${formatValue(value)}`)
  return `${texts.join(', ')}${columns.length > 4 ? ', …' : ''}`
}

/** True if the value contains a placeholder for a generated id or a timestamp. */
function hasPlaceholder(value: unknown): boolean {
  return typeof value === 'string' && withoutNames(value) !== value
}

function formatValue(value: unknown): string {
  if (hasPlaceholder(value)) return cut(withoutNames(value as string), VALUE_MAX)
  if (value === undefined) return 'missing'
  return cut(typeof value === 'string' ? `'${value}'` : withoutNames(JSON.stringify(value)), VALUE_MAX)
}

function formatJson(json: string | undefined): string {
  if (json === undefined || json === 'undefined') return 'nothing'
  return cut(withoutNames(json), 2 * VALUE_MAX)
}

/** Replaces the placeholders of generated ids and timestamps with readable words. */
function withoutNames(text: string): string {
  return text
    .replace(/"?#[0-9a-z]{12,}"?/g, '(a new id)')
    .replace(/"?<(now[^<>]*|clock|measured)>"?/g, (_, name) => `(${name === 'clock' ? 'now' : name})`)
}

/** Joins names as in `alice, bob and carol`. */
function joinTaskNames(names: readonly string[]): string {
  return names.length < 2 ? (names[0] ?? '') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`
}
