import { resolve } from 'node:path'
import { describe, expect, it } from 'vitest'
import { parseAge } from '../../src/cli/age.ts'
import { commandSections } from '../../src/cli/commands.ts'
import { describeCommandError } from '../../src/cli/describe-error.ts'
import { importToolCommands } from '../../src/cli/load-tools.ts'
import { selectCommand } from '../../src/cli/select-command.ts'
import { HoldfastError } from '../../src/core/errors/errors.ts'
import { printAge } from '../../src/core/text/print-age.ts'
import { commands } from './all-commands.ts'
import { holdfast } from './run.ts'

const silent = { out() {}, err() {}, colour: false, env: {} }
const select = (line: string) =>
  selectCommand(line.split(' '), silent, { sections: commandSections, importTools: importToolCommands })

/** The overview, each group and each command. */
const pages = new Set(
  commands.flatMap(({ name }) => [
    '',
    ...name.split(' ').map((_, i, words) => words.slice(0, i + 1).join(' ')),
  ]),
)

describe('the command line', () => {
  it.each([...pages])('the help of "holdfast %s" has a summary and fits 80 columns', async (name) => {
    const { code, out } = await holdfast(`help ${name}`.trim().split(' '))
    expect(code).toBe(0)
    expect(out).toMatch(new RegExp(`^Usage: holdfast ${name}.*\\n\\n[a-z]`))
    expect(out.split('\n').filter((line) => line.length > 80)).toEqual([])
  })

  it('groups the commands in the overview', async () => {
    const { out } = await holdfast(['--help'])
    expect(out).toMatch(/^Set up:\n {2}migrate .*^Operate:\n {2}status .*^Find races.*:\n {2}hunt /ms)
  })

  it.each([[[]], [['sagas']], [['replicas', 'conflicts']]])(
    '%j prints help as a usage error',
    async (argv) => {
      expect(await holdfast(argv)).toMatchObject({
        code: 64,
        out: '',
        err: expect.stringMatching(/^Usage: /),
      })
    },
  )

  it.each([
    [
      'hunt --fresh -- npm test --json --help -- -x',
      { fresh: true },
      ['npm', 'test', '--json', '--help', '--', '-x'],
    ],
    ['hunt --no-remedies npm', { 'no-remedies': true }, ['npm']],
    ['race - --no-remedies', { 'no-remedies': true }, ['-']],
    ['race - --store=-1', { store: '-1' }, ['-']],
  ])('passes the arguments of "%s" unchanged', async (line, values, positionals) => {
    expect(await select(line)).toEqual({ command: expect.anything(), values, positionals })
  })

  it('escapes control characters in a mistyped argument', async () => {
    expect((await holdfast(['\u001b[2J'])).err).toMatch(/^holdfast: unknown command '\\u001b\[2J'/)
  })

  it.each(commands.map((c) => c.name))('%s --help shows examples and exits with 0', async (name) => {
    const { code, out, err } = await holdfast([...name.split(' '), '--help'])
    expect({ code, err }).toEqual({ code: 0, err: '' })
    expect(out).toMatch(/^Usage: holdfast /)
    expect(out).toMatch(/Examples:\n( {2}# .+\n)+ {2}holdfast /)
    expect(out).toMatch(/--json /)
    expect(out).toMatch(/Exit codes: 0 /)
  })

  it.each(commands.flatMap((c) => c.examples))('parses the example "$line"', async ({ line }) => {
    const [program, ...argv] = line.replace(/ [>|].*$/, '').split(' ')
    expect(program).toBe('holdfast')
    expect(await select(argv.join(' '))).toHaveProperty('command')
  })

  it.each([
    '--json --store sqlite:x sagas list --limit 3',
    'sagas --store=sqlite:x list --json --limit=3',
    'sagas list --limit 3 --json --store sqlite:x',
  ])('accepts the order of options in "%s"', async (line) => {
    expect(await select(line)).toMatchObject({
      command: { name: 'sagas list' },
      values: { json: true, store: 'sqlite:x', limit: '3' },
      positionals: [],
    })
  })

  it.each([
    ['--help', 0],
    ['help', 0],
    ['help migrate', 0],
    ['dead-letters --help', 0],
    ['--version', 0],
  ])('"%s" succeeds and prints text', async (line, code) => {
    const outcome = await holdfast(line.split(' '))
    expect(outcome.code).toBe(code)
    expect(outcome.out + outcome.err).not.toBe('')
  })

  it.each([
    ['stauts', /^holdfast: unknown command 'stauts' \(did you mean status\?\): run "holdfast --help"\n$/],
    ['help hnut', /^holdfast: unknown command 'hnut' \(did you mean hunt\?\): run "holdfast --help"\n$/],
    [
      'sagas lsit',
      /^holdfast: unknown command 'lsit' \(did you mean list\?\): run "holdfast sagas --help"\n$/,
    ],
    [
      'migrate --dryrun',
      /^holdfast: unknown option '--dryrun' \(did you mean --dry-run\?\): run "holdfast migrate --help"\n$/,
    ],
    [
      'migrate --stroe=postgres://me:secret@db/x',
      /^holdfast: unknown option '--stroe': run "holdfast migrate --help"\n$/,
    ],
    [
      '--store sqlite:x id decode 1',
      /^holdfast: unknown option '--store': run "holdfast id decode --help"\n$/,
    ],
    [
      'migrate --store',
      /^holdfast: option '--store <URL>' argument missing: run "holdfast migrate --help"\n$/,
    ],
    ['dead-letters purge --topic --dry-run', /^holdfast: --topic needs a value; .*\n$/],
    ['erase --work-id a --work-id b', /^holdfast: --work-id can be given only once: run .*\n$/],
    ['migrate --json=yes', /^holdfast: option '--json' does not take an argument.*\n$/],
    ['migrate here', /^holdfast: too many arguments for 'migrate'.*: run "holdfast migrate --help"\n$/],
    ['sagas show', /^holdfast: missing required argument 'ID': run "holdfast sagas show --help"\n$/],
    ['migrate', /^holdfast: no store is specified: pass --store .*\n$/],
    ['migrate --store shop.db', /^holdfast: --store must begin with sqlite: or postgres:\/\/.*\n$/],
    ['migrate --store mysql://me:secret@db/x', /^holdfast: --store must begin with .* got "mysql:"\n$/],
    ['migrate --store sqlite::memory:', /^holdfast: "sqlite::memory:" would be .*\n$/],
    ['migrate --store sqlite:x --schema y', /^holdfast: --schema is for PostgreSQL.*\n$/],
    [
      'migrate --store sqlite:x --print --dry-run',
      /^holdfast: --print and --dry-run cannot be combined.*\n$/,
    ],
    [
      'doctor --store sqlite:/tmp --pool-size 0',
      /^holdfast: --pool-size must be .* from 1 to 100000, got "0"\n$/,
    ],
    [
      'status --store sqlite:x --max-dead -1',
      /^holdfast: --max-dead needs a value; .* as --max-dead=-1: run .*\n$/,
    ],
    ['status --store sqlite:x --max-dead=-1', /^holdfast: --max-dead must be a whole number from 0 to .*\n$/],
    [
      'sagas list --store sqlite:x --limit 1e9',
      /^holdfast: --limit must be a whole number from 1 to 100000.*\n$/,
    ],
    ['migrate --store sqlite:', /^holdfast: an SQLite connection string needs the path of a file.*\n$/],
    [
      'migrate --store postgres://app:pw@a:5432,b:5432/shop',
      /^holdfast: the connection string lists several hosts/,
    ],
    ['migrate --store postgres://[::x/y', /^holdfast: the connection string is malformed.*\n$/],
    [
      'two-phase list a=postgres://x a=postgres://y --store sqlite:x',
      /^holdfast: participant "a" is given twice\n$/,
    ],
    [
      'sagas check-upgrade --store sqlite:x --module nowhere.js',
      /^holdfast: there is no file .*nowhere\.js\n$/,
    ],
  ])('"%s" exits with 64 and prints one sentence', async (line, sentence) => {
    const { code, out, err } = await holdfast(line.split(' '))
    expect(err).toMatch(sentence)
    expect({ code, out }).toEqual({ code: 64, out: '' })
  })

  it('also prints an error as JSON with --json', async () => {
    const { code, json, err } = await holdfast(['migrate', '--json'])
    expect(code).toBe(64)
    expect(json()).toMatchObject({ error: { code: 'USAGE', outcome: 'not-applied' } })
    expect(err).toMatch(/^holdfast: no store/)
  })

  it('shows the stack only with --verbose', async () => {
    expect((await holdfast(['migrate'])).err).not.toMatch(/ at /)
    expect((await holdfast(['migrate', '--verbose'])).err).toMatch(/ at /)
  })

  it('omits the password from errors', async () => {
    const { code, err } = await holdfast([
      'doctor',
      '--store',
      'postgres://me:sesame@127.0.0.1:1/x',
      '--verbose',
    ])
    expect(code).toBe(2)
    expect(err).toMatch(
      /could not be reached at 127.0.0.1:\d+ \(.*ECONNREFUSED.*\): check the connection string/,
    )
    expect(err).not.toMatch(/sesame/)
  })

  it('takes the store from HOLDFAST_STORE', async () => {
    const { code, err } = await holdfast(['doctor'], { HOLDFAST_STORE: 'sqlite:/nowhere/x.db' })
    expect(code).toBe(2)
    expect(err).toContain(`holdfast: there is no file ${resolve('/nowhere/x.db')}: check the path`)
  })
})

describe('ages', () => {
  it.each([
    ['90s', 90_000],
    ['15m', 900_000],
    ['36h', 129_600_000],
    ['7d', 604_800_000],
    ['250ms', 250],
    ['0s', 0],
  ])('%s is %i ms', (text, ms) => {
    expect(parseAge('older-than', text)).toBe(ms)
  })

  it.each(['', '7', 'd', '-1d', '1.5h', '1w', '9999999999d'])('"%s" is rejected', (text) => {
    expect(() => parseAge('older-than', text)).toThrow(/--older-than must be a number and a unit/)
  })

  it.each([
    [3, '3 ms'],
    [1_500, '1.5 s'],
    [61_000, '61 s'],
    [600_000, '10 min'],
    [7_200_000, '2 h'],
    [604_800_000, '7 d'],
    [-2_000, '-2.0 s'],
  ])('%i ms is shown as %s', (ms, text) => {
    expect(printAge(ms)).toBe(text)
  })
})

it('does not blame PostgreSQL for the invalid URL of a lock engine', () => {
  const cause = Object.assign(new TypeError('Invalid URL'), { code: 'ERR_INVALID_URL' })
  const described = describeCommandError(
    new HoldfastError('LOCK_ENGINE_UNAVAILABLE', { action: 'list' }, { cause }),
  )
  expect(described).toMatchObject({
    code: 'LOCK_ENGINE_UNAVAILABLE',
    message: expect.stringContaining('Invalid URL'),
  })
})
