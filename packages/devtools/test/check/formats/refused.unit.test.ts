/** Malformed histories must be rejected with a line number, and similar values must not be confused. */
import { describe, expect, it } from 'vitest'
import { type CheckHistoryOptions, checkHistory } from '../../../src/check/index.ts'

type Model = CheckHistoryOptions['model']
const encoder = new TextEncoder()

/** Encodes text as UTF-8, except that `\xff` and `\xfe` become single invalid bytes. */
function bytesOf(text: string): Uint8Array {
  return new Uint8Array(
    [...text].flatMap((c) => (c === '\xff' || c === '\xfe' ? c.charCodeAt(0) : [...encoder.encode(c)])),
  )
}

const check = (text: string, model: Model, options: Partial<CheckHistoryOptions> = {}) =>
  checkHistory({ bytes: bytesOf(text) }, { model, ...options })

/** Returns two JSON lines: an invocation by process 0 and its response. */
function operation(f: string, value: unknown, answer: object = { value }, key: object = {}): string {
  const line = (type: string, more: object): string =>
    JSON.stringify({ process: 0, type, f, ...more, ...key })
  return `${line('invoke', { value })}\n${line('ok', answer)}\n`
}
const txn = (type: string, value: string): string =>
  `{"process":0,"type":"${type}","f":"txn","value":${value}}\n`
const WRITTEN = txn('ok', '[["w","x",1]]')

const refused: readonly (readonly [what: string, model: Model, text: string, problem: RegExp])[] = [
  [
    'invalid UTF-8',
    'register',
    `${operation('write', 1)}{"f":"\xff"}`,
    /line 3: the text is not valid UTF-8/,
  ],
  [
    'invalid UTF-8 in EDN',
    'register',
    `{:process 0 :type :invoke :f :read}\n{:value "\xff"}`,
    /line 2: the text is not valid UTF-8/,
  ],
  [
    'invalid UTF-8 in a key of a transaction',
    'rw-register',
    `${WRITTEN}${txn('ok', '[["r","\xff",null]]')}`,
    /line 2: the text is not valid UTF-8/,
  ],
  [
    'invalid UTF-8 in a transaction without a response',
    'rw-register',
    `${WRITTEN}\n${txn('invoke', '[["w","\xff",1]]')}`,
    /line 3: the text is not valid UTF-8/,
  ],
  ['UTF-16', 'register', '\xff\xfe{\0', /line 1: the file is encoded in UTF-16/],
  ['an empty file', 'register', '', /line 1: the history is empty/],
  ['blank lines', 'register', '\uFEFF\n  \n', /line 1: the history is empty/],
  [
    'only nemesis events instead of transactions',
    'rw-register',
    '{"process":"nemesis","type":"info","f":"kill"}',
    /line 1: the history contains no operations/,
  ],
  [
    'only nemesis events in EDN',
    'list-append',
    '{:process :nemesis, :type :info, :f :kill}',
    /line 1: the history contains no operations/,
  ],
  [
    'only nemesis events',
    'register',
    '{"process":"nemesis","type":"info","f":"kill"}',
    /line 1: the history contains no operations/,
  ],
  [
    'a number that overflows a double',
    'register',
    operation('write', 1).replace('1}', '1e400}'),
    /line 1: not JSON: a number is too large/,
  ],
  [
    'a type that only starts with "ok"',
    'rw-register',
    txn('okay', '[["w","x",1]]'),
    /line 1: type must be .* got "okay"/,
  ],
  [
    'a type that resembles "invoke"',
    'rw-register',
    txn('invite', '[["w","x",1]]'),
    /line 1: type must be .* got "invite"/,
  ],
  ['a misspelled null', 'rw-register', txn('ok', '[["r","x",nulx]]'), /line 1: not JSON/],
  [
    'a number with a leading zero',
    'rw-register',
    `${WRITTEN}${txn('ok', '[["w","x",01]]')}`,
    /line 2: not JSON/,
  ],
  [
    'invalid JSON in a field that is not read',
    'rw-register',
    WRITTEN.replace('"f"', '"time":12ab,"f"'),
    /line 1: not JSON/,
  ],
  ['brackets that do not match', 'rw-register', WRITTEN.replace('"f"', '"m":[1},"f"'), /line 1: not JSON/],
  [
    'an invocation that is not JSON',
    'rw-register',
    `${txn('invoke', '[["w","x",oops]]')}${WRITTEN}`,
    /line 1: not JSON/,
  ],
  [
    'an invocation with too large a number',
    'rw-register',
    txn('invoke', '[["w","x",1e400]]'),
    /line 1: not JSON/,
  ],
  [
    'a process that is an object',
    'rw-register',
    WRITTEN.replace(':0', ':{"a":1}'),
    /line 1: process must be a number or a string/,
  ],
  [
    'a version above 2^53',
    'rw-register',
    txn('ok', '[["w","x",1,9007199254740993]]'),
    /line 1: a version must be a number below 2\^53/,
  ],
  [
    'NaN in EDN',
    'register',
    '{:process 0 :type :invoke :f :write\n :value ##NaN}',
    /line 2: ##NaN is not a value/,
  ],
  [
    'a duplicate map key in EDN',
    'register',
    '{:process 0 :type :invoke :f :write :value 1 :value 2}',
    /line 1: a map has a duplicate key/,
  ],
  [
    'a response for another key',
    'register',
    operation('write', 1, { value: 1 }, { key: 'x' }).replace(/x(?="}\n$)/, 'y'),
    /line 2: process 0 ends write of key y, but the invocation had key x/,
  ],
  [
    'a response for another key in a pair [key, value]',
    'register',
    `${operation('write', ['x', 1], { value: ['y', 1] })}${operation('read', ['x', null])}`,
    /line 2: process 0 ends write of key y/,
  ],
  ['a cas without a pair', 'cas-register', operation('cas', 3), /line 1: cas takes a pair/],
  [
    'an amount that is not an integer',
    'counter',
    operation('add', 1.5),
    /line 1: add takes a whole number, got 1.5/,
  ],
  [
    'a read without a number',
    'counter',
    operation('read', null, {}),
    /line 2: a read must return a whole number, got nil/,
  ],
  ['an enqueue of null', 'queue', operation('enqueue', null), /line 1: enqueue takes a value/],
  ['a push of null', 'stack', operation('push', null), /line 1: push takes a value/],
  [
    'a read that does not return a list',
    'set',
    operation('read', null, { value: 'abc' }),
    /line 2: a read must return a list of the elements/,
  ],
  [
    'a contains without a boolean result',
    'set',
    operation('contains', 1, {}),
    /line 2: contains must return true or false/,
  ],
  [
    'an acquire without a token',
    'fenced-lock',
    operation('acquire', null, {}),
    /line 2: acquire must return the fencing token/,
  ],
  ['an append of an object', 'kv', operation('append', { a: 1 }), /line 1: append takes a string/],
  [
    'an unknown operation',
    'delivery',
    operation('delivered', 'm'),
    /line 1: the model delivery has no operation "delivered"/,
  ],
  [
    'two concurrent publishes of one process',
    'delivery',
    '{"process":0,"type":"invoke","f":"publish","value":"a"}\n{"process":0,"type":"invoke","f":"publish","value":"b"}',
    /line 2: process 0 publishes before the publish of a has ended/,
  ],
  [
    'a response for another message',
    'delivery',
    operation('publish', 'a', { value: 'b' }),
    /line 2: process 0 ends the publish of b/,
  ],
]

describe('rejects malformed input with its line', () => {
  it.each(refused)('%s (%s)', (_, model, text, problem) => {
    const jsonl = /^\s*$|^\{"/.test(text) && text.trim() !== '' ? { format: 'jsonl' as const } : {}
    expect(() => check(text, model, jsonl)).toThrow(problem)
  })
})

const REGISTER = `${operation('write', 1)}${operation('read', null, { value: 1 })}`
const bank = (...reads: string[]): string =>
  reads.map((read) => `{"process":0,"type":"ok","f":"read","value":${read}}`).join('\n')

const edgeCases: readonly (readonly [what: string, model: Model, text: string, verdict: string])[] = [
  [
    'a string that resembles the internal bigint marker',
    'register',
    REGISTER.replaceAll(':1}', ':"\\u0001big:x","t":12345678901234567}'),
    'valid',
  ],
  [
    'the keys [1] and "[1]"',
    'register',
    `${operation('write', 1, {}, { key: [1] })}${operation('read', null, {}, { key: '[1]' })}`,
    'valid',
  ],
  [
    'processes 0 and "0", in an array',
    'list-append',
    `[${['0', '"0"', '0', '"0"'].map((process, i) => `{"process":${process},"type":"${i < 2 ? 'invoke' : 'ok'}","value":[["append","x",${(i % 2) + 1}]]}`).join(',')}]`,
    'valid',
  ],
  [
    'a large number and the same digits as a string',
    'rw-register',
    `${txn('ok', '[["w","x",9007199254740993]]')}${txn('ok', '[["r","x","9007199254740993"]]')}`,
    'invalid',
  ],
  [
    'long numbers in an etcd log',
    'cas-register',
    [
      'invoke\t:write\t9007199254740993',
      'ok\t:write\t9007199254740993',
      'invoke\t:read\tnil',
      'ok\t:read\t9007199254740992',
    ]
      .map((line) => `INFO  jepsen.util - 0\t:${line}`)
      .join('\n'),
    'invalid',
  ],
  [
    'sets as values, in EDN',
    'rw-register',
    '{:process 0 :type :ok :f :txn :value [[:w :x #{1}]]}\n{:process 1 :type :ok :f :txn :value [[:r :x #{2}]]}',
    'invalid',
  ],
  [
    'long numbers inside of values',
    'rw-register',
    '{:process 0 :type :ok :f :txn :value [[:w :x {:a 9007199254740993}]]}\n{:process 1 :type :ok :f :txn :value [[:r :x {:a 9007199254740993}]]}',
    'valid',
  ],
  [
    'decimal balances with a tiny negative balance',
    'bank',
    bank('{"a":0.1,"b":0.2}', '{"a":0.3,"b":0}', '{"a":-1e-7,"b":0.3000001}'),
    'invalid',
  ],
  [
    'decimal balances with equal totals',
    'bank',
    bank('{"a":0.1,"b":0.2}', '{"a":0.3,"b":0}', '{"a":1e-7,"b":0.2999999}'),
    'valid',
  ],
  [
    'balances above 2^53',
    'bank',
    bank('{"a":9007199254740993,"b":1}', '{"a":9007199254740992,"b":1}'),
    'invalid',
  ],
  [
    'balances below 2^53 whose total is above it',
    'bank',
    bank('{"a":9007199254740991,"b":2}', '{"a":9007199254740990,"b":2}'),
    'invalid',
  ],
  [
    'a refused acquire of a held lock',
    'fenced-lock',
    `${operation('acquire', null, { value: 5 })}${operation('acquire', null, { result: false }).replaceAll(':0', ':1')}`,
    'valid',
  ],
  [
    'a refused acquire of a free lock',
    'fenced-lock',
    operation('acquire', null, { result: false }),
    'invalid',
  ],
  [
    'a nemesis event before a publish',
    'delivery',
    `{"process":"nemesis","type":"info","f":"heal"}\n${operation('publish', 'a')}{"process":1,"type":"ok","f":"deliver","value":"a"}`,
    'valid',
  ],
]

describe('returns the correct verdict for edge cases', () => {
  it.each(edgeCases)('%s (%s)', (_, model, text, verdict) => {
    expect(check(text, model).verdict).toBe(verdict)
  })
})
