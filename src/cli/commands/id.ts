import { createIdGenerator } from '../../api/ids.ts'
import { feistel } from '../../id/feistel.ts'
import { fileCounter, inspectFileCounter } from '../../id/file-counter.ts'
import { splitRaw } from '../../id/layout.ts'
import { multiplicative } from '../../id/multiplicative.ts'
import type { Permutation } from '../../id/permutation.ts'
import { withStoredKey } from '../../id/stored-key.ts'
import { base62, crockford32, decimal, type ParsedId, readId } from '../../id/text.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type OptionSpec, textValue } from '../command.ts'
import { wholeNumber } from '../whole-number.ts'

const KEYS: Readonly<Record<string, OptionSpec>> = {
  permutation: {
    type: 'string',
    value: 'NAME',
    summary: "multiplicative (default), feistel, or stored for the key of a database's counter",
  },
  multiplier: {
    type: 'string',
    value: 'N',
    summary: 'odd multiplier of the multiplicative permutation, decimal or 0x…',
  },
  offset: {
    type: 'string',
    value: 'N',
    summary: 'offset of the multiplicative permutation',
  },
  key: {
    type: 'string',
    value: 'N',
    summary: 'key of the feistel or stored permutation',
  },
  rounds: { type: 'string', value: 'N', summary: 'rounds of the feistel permutation; default 6' },
}
const TEXT: OptionSpec = { type: 'string', value: 'FORM', summary: 'decimal, base62 or crockford32' }

const nextCommand: Command = {
  name: 'id next',
  summary: 'generate ids from a state file',
  description: 'Reserves one sequence number for each id. Fails while another generator is using the file.',
  options: {
    state: {
      type: 'string',
      value: 'FILE',
      summary: 'the state file (permid64 files work too); created if it does not exist',
    },
    instance: { type: 'string', value: 'N', summary: 'the number of this generator, 0 to 65535; default 0' },
    count: { type: 'string', value: 'N', summary: 'the number of ids; default 1' },
    text: { ...TEXT, summary: `${TEXT.summary}; default decimal` },
    prefix: { type: 'string', value: 'PREFIX', summary: 'text before each id: ORD produces ORD_…' },
    'check-digit': { type: 'boolean', summary: 'add a check digit (base62 and crockford32)' },
    ...KEYS,
    'public-keys': { type: 'boolean', summary: 'use the public keys, with which anyone can decode the ids' },
  },
  examples: [
    {
      line: 'holdfast id next --state ids.state --instance 7 --permutation feistel --key 0x8f3a1c5e77d2b941',
      does: 'generate one decimal id with your own key',
    },
    {
      line: 'holdfast id next --state ids.state --public-keys --count 3 --text base62 --prefix ORD',
      does: 'generate three ids that begin with ORD_',
    },
  ],
  async run(invocation) {
    const state = textValue(invocation, 'state')
    if (state === undefined) throw usageError('--state FILE is required: run "holdfast id next --help"')
    const count = wholeNumber(invocation, 'count', { min: 1, max: 1_000_000 }) ?? 1
    const prefix = textValue(invocation, 'prefix')
    if (prefix !== undefined && !/^[A-Za-z][A-Za-z0-9]{0,15}$/.test(prefix))
      throw usageError(`--prefix must be a letter and at most 15 more letters or digits, got "${prefix}"`)
    const codec = { decimal, base62, crockford32 }[textForm(invocation) ?? 'decimal']
    const checkDigit = hasFlag(invocation, 'check-digit')
    if (checkDigit && codec === decimal) throw usageError('--check-digit needs --text base62 or crockford32')
    const instance = wholeNumber(invocation, 'instance', { min: 0, max: 65_535 }) ?? 0
    const permutation = permutationOf(invocation)
    checkChoiceOfKeys(invocation)
    const ids = createIdGenerator(fileCounter(state), {
      instance,
      permutation,
      blockSize: count,
      prefetch: false,
    })
    try {
      const made = new BigUint64Array(count)
      await ids.fill(made)
      const texts = [...made].map(
        (id) =>
          `${prefix === undefined ? '' : `${prefix}_`}${checkDigit ? codec.encodeChecked(id) : codec.encode(id)}`,
      )
      return { exitCode: EXIT.ok, text: texts, data: { ids: texts } }
    } finally {
      await ids.close()
    }
  },
}

const decodeCommand: Command = {
  name: 'id decode',
  summary: 'show the instance and the sequence number in an id',
  description: [
    'ID is in decimal, base62 or Crockford base 32. It may have a prefix (ORD_…) and a check digit.',
    'Pass the keys that generated the id, unless they are the public ones. Wrong keys cannot be detected and produce a wrong result.',
    'Sequence numbers have gaps, so they do not show how many ids were issued.',
  ].join('\n'),
  positionals: ['ID'],
  options: { text: { ...TEXT, summary: `${TEXT.summary}; default: detected from the length` }, ...KEYS },
  examples: [
    { line: 'holdfast id decode ORD_5hSt0VheoqW --json', does: 'prints {"instance":42,"sequence":"1"}' },
    {
      line: 'holdfast id decode 6717605060875388645 --permutation feistel',
      does: 'decode an id that was generated with the feistel permutation',
    },
  ],
  async run(invocation) {
    const { id } = readId(invocation.positionals[0] as string, textForm(invocation))
    const { instance, sequence } = splitRaw(permutationOf(invocation).decode(id))
    return {
      exitCode: EXIT.ok,
      text: [`instance ${instance}, sequence ${sequence}`],
      data: { instance, sequence: sequence.toString() },
    }
  },
}

const inspectCommand: Command = {
  name: 'id inspect',
  summary: 'show an id in all encodings, or the content of a state file',
  positionals: ['ID?'],
  options: {
    state: {
      type: 'string',
      value: 'FILE',
      summary: 'show this state file instead of an id; does not change the file',
    },
    text: { ...TEXT, summary: `${TEXT.summary}; default: detected from the length` },
    ...KEYS,
  },
  examples: [
    {
      line: 'holdfast id inspect 5hSt0VheoqW',
      does: 'show all encodings, the instance and the sequence number',
    },
    {
      line: 'holdfast id inspect --state ids.state',
      does: 'show the next sequence number, and whether a generator is using the file',
    },
  ],
  async run(invocation) {
    const [text] = invocation.positionals
    const state = textValue(invocation, 'state')
    if ((text === undefined) === (state === undefined))
      throw usageError('pass either an ID or --state FILE: run "holdfast id inspect --help"')
    return state === undefined ? inspectId(invocation, text as string) : inspectState(state)
  },
}

function inspectId(invocation: Invocation, text: string) {
  const read = readId(text, textForm(invocation))
  const permutation = permutationOf(invocation)
  const { instance, sequence } = splitRaw(permutation.decode(read.id))
  const data = {
    decimal: decimal.encode(read.id),
    base62: base62.encode(read.id),
    base62Checked: base62.encodeChecked(read.id),
    crockford32: crockford32.encode(read.id),
    crockford32Checked: crockford32.encodeChecked(read.id),
    givenAs: read.text,
    prefix: read.prefix ?? null,
    checkDigit: read.checked,
    permutation: permutation.name,
    instance,
    sequence: sequence.toString(),
  }
  return { exitCode: EXIT.ok, text: lines(data), data }
}

async function inspectState(path: string) {
  const { next: sequence, inUse, hasRecord } = await inspectFileCounter(path)
  const data = { next: sequence.toString(), inUse, hasRecord }
  return { exitCode: EXIT.ok, text: lines(data), data }
}

function lines(data: object): string[] {
  const entries = Object.entries(data).filter(([, value]) => value !== null)
  const width = Math.max(...entries.map(([name]) => name.length))
  return entries.map(([name, value]) => `${name.padEnd(width)}  ${value}`)
}

/** Ids with the public keys reveal their sequence numbers, and cannot be taken back. */
function checkChoiceOfKeys(invocation: Invocation): void {
  const hasKeys = (textValue(invocation, 'key') ?? textValue(invocation, 'multiplier')) !== undefined
  if (hasKeys !== hasFlag(invocation, 'public-keys')) return
  throw usageError(
    hasKeys
      ? '--public-keys cannot be combined with your own keys'
      : 'pass --permutation feistel --key KEY, or --public-keys if this file has issued ids without a key',
  )
}

/** Builds the permutation from the options. Falls back to the public keys. */
function permutationOf(invocation: Invocation): Permutation {
  const name = textValue(invocation, 'permutation') ?? 'multiplicative'
  const [multiplier, offset, key] = ['multiplier', 'offset', 'key'].map((option) =>
    number(invocation, option),
  )
  const rounds = textValue(invocation, 'rounds')
  if (name === 'multiplicative') {
    if (key !== undefined || rounds !== undefined)
      throw usageError('--key and --rounds require --permutation feistel')
    if ((multiplier === undefined) !== (offset === undefined))
      throw usageError('--multiplier and --offset must be used together')
    return multiplicative(
      multiplier === undefined || offset === undefined ? 'public' : { multiplier, offset },
    )
  }
  if (name === 'feistel') {
    if (multiplier !== undefined || offset !== undefined)
      throw usageError('--multiplier and --offset require --permutation multiplicative')
    if (key === undefined && rounds === undefined) return feistel('public')
    return feistel({
      key: key ?? 0xdeadbeefcafebaben,
      rounds: wholeNumber(invocation, 'rounds', { min: 2, max: 32 }) ?? 6,
    })
  }
  if (name === 'stored') {
    if (key === undefined || (multiplier ?? offset ?? rounds) !== undefined)
      throw usageError('--permutation stored takes only --key, the permutation_key in holdfast_id_counter')
    return withStoredKey(key)
  }
  throw usageError(`--permutation must be multiplicative, feistel or stored, got "${name}"`)
}

function textForm(invocation: Invocation): ParsedId['text'] | undefined {
  const form = textValue(invocation, 'text')
  if (form === undefined || form === 'decimal' || form === 'base62' || form === 'crockford32') return form
  throw usageError(`--text must be decimal, base62 or crockford32, got "${form}"`)
}

function number(invocation: Invocation, name: string): bigint | undefined {
  const text = textValue(invocation, name)
  if (text === undefined) return undefined
  // The error omits the value, because it may be a secret key.
  if (!/^(\d{1,20}|0x[0-9a-f]{1,16})$/i.test(text))
    throw usageError(`--${name} must be a decimal number, or a hexadecimal number that begins with 0x`)
  return BigInt(text)
}

export const idCommands: readonly Command[] = [nextCommand, decodeCommand, inspectCommand]
