import { readdirSync, writeFileSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { DEFAULT_FLOW, readOptions as read } from '../../../examples/food-delivery/options.ts'
import { checkOutputPaths } from '../../../examples/food-delivery/outputs.ts'

const readOptions = (argv: readonly string[]) => read(argv, DEFAULT_FLOW)

it('uses defaults if there are no arguments', () => {
  expect(readOptions([])).toMatchObject({
    orders: 400,
    seed: 1,
    faults: 'default',
    only: undefined,
    without: undefined,
    ablation: false,
    json: false,
  })
})

it('defaults to fewer orders and heavy faults with --ablation', () => {
  expect(readOptions(['--ablation'])).toMatchObject({ orders: 300, faults: 'heavy' })
})

it.each([
  [['--orders', '0'], /--orders must be a whole number/],
  [['--orders', '1e3'], /--orders must be a whole number/],
  [['--seed', '-1'], /--seed needs a value that does not start with "-"/],
  [['--faults', 'some'], /--faults must be one of none, default, heavy/],
  [['--only', 'both'], /--only must be one of holdfast, naive/],
  [['--without', 'luck'], /--without must be one of transaction, outbox, inbox, compensate, lock, version/],
  [['--without', 'inbox', '--only', 'naive'], /remove --only naive/],
  [['--ablation', '--without', 'inbox'], /remove --only and --without/],
  [['--ablation', '--html', 'x.html'], /--html cannot be combined with --ablation/],
  [['--kill-at', 'outbox.relay.read,nosuch.place'], /"nosuch.place" is not a failpoint/],
  [['--kill-at', ''], /"" is not a failpoint/],
  [['--colour'], /unknown option '--colour'/],
  [['extra'], /unexpected argument 'extra'/i],
])('refuses %j', (argv, message) => {
  expect(() => readOptions(argv)).toThrow(message)
})

it('parses the list of failpoints in --kill-at', () => {
  expect(readOptions(['--kill-at', 'outbox.relay.read, store.commit.after']).killAt).toEqual([
    'outbox.relay.read',
    'store.commit.after',
  ])
})

it('rejects an unwritable --keep folder, and creates a missing folder', () => {
  const folder = tempFolder('keep')
  onTestFinished(folder.remove)
  const keep = (keepFolder: string) =>
    checkOutputPaths({ keepFolder, htmlFile: undefined, historyFile: undefined })
  writeFileSync(folder.file('file'), '')
  expect(() => keep(folder.file('file/below'))).toThrow(/^--keep: .* cannot be written/)
  // On Linux, even root cannot create files in /proc.
  for (const path of process.platform === 'linux' ? ['/proc/nosuch', '/proc/nosuch/deeper', '/proc'] : [])
    expect(() => keep(path)).toThrow(/^--keep: \/proc.* cannot be written/)
  keep(folder.file('a/b'))
  expect(readdirSync(folder.file('a/b'))).toEqual([])
})

it('omits the password of an invalid --store URL from the error', () => {
  expect(() => readOptions(['--store', 'mysql://root:secret@db'])).toThrow(
    /^(?!.*secret)--store must be postgres/,
  )
})
