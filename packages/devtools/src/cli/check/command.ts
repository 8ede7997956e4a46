import { statSync } from 'node:fs'
import { basename } from 'node:path'
import {
  alignColumns,
  CliError,
  type Command,
  EXIT,
  hasFlag,
  type Invocation,
  type Report,
  textValue,
  usageError,
} from 'holdfast/internal/cli'
import { MODELS } from '../../check/check-history.ts'
import { FORMATS } from '../../check/formats/detect.ts'
import { type Format, htmlReport, type Level, type ModelName, type Verdict } from '../../check/index.ts'
import { LEVELS, levelNamed } from '../../check/transactions/levels.ts'
import { writePage } from '../write-page.ts'
import { type CheckJob, STANDARD_INPUT } from './job.ts'
import { runSupervisedCheck } from './supervise.ts'

const MEMORY_DEFAULT_MB = 4096
const MEMORY_MIN_MB = 64
const EXIT_OF = { valid: EXIT.ok, invalid: EXIT.problem, unknown: EXIT.unreachable } as const

export const checkCommand: Command = {
  name: 'check',
  summary: 'check a recorded history against a model',
  description: 'FILE can be a plain or gzip file, or - for standard input.',
  exitCodes:
    'Exit codes: 0 the history is valid. 1 it is invalid. 2 the verdict is unknown, or the check failed.\n' +
    '64 the arguments are wrong, or the file does not exist. 65 the history is malformed or unreadable.',
  positionals: ['FILE'],
  options: {
    model: {
      type: 'string',
      value: 'MODEL',
      summary: `one of ${MODELS.join(', ')}; or a module (./mine.js) that exports a model`,
    },
    level: { type: 'string', value: 'LEVEL', summary: `for transactions: ${LEVELS.join(', ')}` },
    format: { type: 'string', value: 'FORMAT', summary: `auto (default), ${FORMATS.join(', ')}` },
    independent: {
      type: 'boolean',
      summary:
        'treat values as pairs [key, value], as jepsen.independent writes them; usually detected automatically',
    },
    'no-independent': { type: 'boolean', summary: 'never treat values as pairs [key, value]' },
    'allow-duplicates': {
      type: 'boolean',
      summary: 'delivery: allow a message to be delivered more than once',
    },
    total: {
      type: 'string',
      value: 'N',
      summary: 'bank: the expected sum of all balances; default: the sum of the first read',
    },
    'negative-balances': { type: 'boolean', summary: 'bank: a balance may be below 0' },
    initial: {
      type: 'string',
      value: 'VALUE',
      summary: 'registers and kv: the initial value as JSON; default null',
    },
    html: { type: 'string', value: 'OUT', summary: 'write an HTML report with diagrams of the anomalies' },
    timeout: { type: 'string', value: 'S', summary: 'stop with the verdict unknown after this many seconds' },
    memory: {
      type: 'string',
      value: 'MB',
      summary: `stop with the verdict unknown above this memory use; default ${MEMORY_DEFAULT_MB}`,
    },
  },
  examples: [
    { line: 'holdfast check history.jsonl --model register', does: 'is the register linearizable?' },
    {
      line: 'holdfast check history.edn --model list-append --level serializable --html report.html',
      does: 'are the transactions serializable? The report shows the shortest cycles.',
    },
    {
      line: 'holdfast check run.jsonl --model delivery --json',
      does: 'was a message lost, duplicated or reordered?',
    },
  ],
  run: runCheck,
}

async function runCheck(invocation: Invocation): Promise<Report> {
  const path = invocation.positionals[0] as string
  const level = levelOf(invocation)
  const format = choiceValue<Format | 'auto'>(invocation, 'format', ['auto', ...FORMATS])
  const modelText = textValue(invocation, 'model')
  if (modelText === undefined) throw usageError(`--model is missing: choose ${MODELS.join(', ')}`)
  const isCustomModel = /[./\\]/.test(modelText)
  const model = isCustomModel
    ? ('register' as const)
    : (choiceValue<ModelName>(invocation, 'model', MODELS) as ModelName)
  const timeoutS = numberOf(invocation, 'timeout', 0.001, 2_000_000)
  const memoryMb = numberOf(invocation, 'memory', MEMORY_MIN_MB, 1_000_000) ?? MEMORY_DEFAULT_MB
  const total = numberOf(invocation, 'total', Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)
  const initial = jsonOf(invocation, 'initial')
  if (path !== STANDARD_INPUT) requireFile(path)
  if (isCustomModel) requireFile(modelText)
  const job: CheckJob = {
    path,
    model,
    ...(isCustomModel ? { modelFile: modelText } : {}),
    ...(level === undefined ? {} : { level }),
    ...(format === undefined || format === 'auto' ? {} : { format }),
    ...(total === undefined ? {} : { total }),
    ...(initial === undefined ? {} : { initial }),
    ...(hasFlag(invocation, 'negative-balances') ? { negativeBalances: true } : {}),
    ...(hasFlag(invocation, 'independent') ? { independent: true } : {}),
    ...(hasFlag(invocation, 'no-independent') ? { independent: false } : {}),
    allowDuplicates: hasFlag(invocation, 'allow-duplicates'),
  }
  const started = performance.now()
  const result = await runSupervisedCheck(job, {
    timeoutMs: timeoutS === undefined ? undefined : timeoutS * 1000,
    memoryMb: Math.round(memoryMb),
  })
  switch (result.kind) {
    case 'verdict':
      return reportOf(result.verdict, path, invocation)
    case 'stopped':
      return reportOf(
        {
          verdict: 'unknown',
          model: modelText,
          operations: 0,
          anomalies: [],
          reason: result.reason,
          seconds: (performance.now() - started) / 1000,
        },
        path,
        invocation,
      )
    case 'malformed':
      throw new CliError('CHECK_MALFORMED', EXIT.data, `${path}: ${result.message}`)
    case 'usage':
      throw usageError(result.message)
    case 'unreadable':
      throw new CliError('CHECK_UNREADABLE', EXIT.data, result.message)
    case 'failed':
      throw new CliError('CHECK_FAILED', EXIT.unreachable, `the check failed: ${result.message}`)
  }
}

function reportOf(verdict: Verdict, path: string, invocation: Invocation): Report {
  const html = textValue(invocation, 'html')
  if (html !== undefined) writePage(html, htmlReport(verdict, { title: basename(path) }))
  return { exitCode: EXIT_OF[verdict.verdict], text: textOf(verdict, html), data: verdict }
}

const SHOWN_MAX = 5
const STATUS_SUFFIX = { ok: '', info: ' (no response)', fail: ' (failed)' } as const

function textOf(verdict: Verdict, html: string | undefined): string[] {
  const level = verdict.level === undefined ? '' : ` at ${verdict.level}`
  const lines = [
    `${verdict.verdict}: ${verdict.operations.toLocaleString('en')} operation${verdict.operations === 1 ? '' : 's'}, model ${verdict.model}${level}, ${verdict.seconds.toFixed(2)} s`,
  ]
  if (verdict.reason !== undefined) lines.push(`  ${verdict.reason}`)
  if (verdict.note !== undefined) lines.push(`  note: ${verdict.note}`)
  for (const { type, explanation, operations } of verdict.anomalies.slice(0, SHOWN_MAX)) {
    lines.push('', `${type}`, `  ${explanation}`)
    const rows = operations.map((o) => [
      o.name,
      `process ${o.session}  ${o.operations.join('; ')}${STATUS_SUFFIX[o.status]}`,
    ])
    for (const row of alignColumns(rows).slice(0, 12)) lines.push(`    ${row}`)
  }
  const more = verdict.anomalies.length - SHOWN_MAX
  if (more > 0) lines.push('', `and ${more} more: see --json or --html`)
  if (html !== undefined) lines.push('', `report: ${html}`)
  return lines
}

function choiceValue<T extends string>(
  invocation: Invocation,
  name: string,
  allowed: readonly T[],
): T | undefined {
  const value = textValue(invocation, name)
  if (value === undefined) return undefined
  if (!(allowed as readonly string[]).includes(value)) {
    throw usageError(`--${name} cannot be "${value}": choose ${allowed.join(', ')}`)
  }
  return value as T
}

function levelOf(invocation: Invocation): Level | undefined {
  const name = textValue(invocation, 'level')
  const level = name === undefined ? undefined : levelNamed(name)
  if (name !== undefined && level === undefined) {
    throw usageError(`--level cannot be "${name}": choose ${LEVELS.join(', ')}`)
  }
  return level
}

function jsonOf(invocation: Invocation, name: string): unknown {
  const text = textValue(invocation, name)
  if (text === undefined) return undefined
  try {
    return JSON.parse(text)
  } catch {
    throw usageError(`--${name} must be JSON, got ${text}; write a string as '"text"'`)
  }
}

function numberOf(invocation: Invocation, name: string, min: number, max: number): number | undefined {
  const text = textValue(invocation, name)
  if (text === undefined) return undefined
  const value = Number(text)
  if (text.trim() === '' || !Number.isFinite(value) || value < min || value > max) {
    throw usageError(`--${name} must be a number from ${min} to ${max}, got "${text}"`)
  }
  return value
}

function requireFile(path: string): void {
  try {
    statSync(path)
  } catch (error) {
    throw new CliError('CHECK_UNREADABLE', EXIT.usage, `${path} cannot be read: ${(error as Error).message}`)
  }
}
