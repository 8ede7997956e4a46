/** Checks the properties of the built package that bundling could lose. */
import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { type BuildOptions, build } from 'esbuild'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'

const folder = tempFolder('built')
afterAll(() => folder.remove())

/** Holdfast throws the error of line 4. The command line and the tools find that line with `usersFrames`. */
const APPLICATION = `import { HoldfastError, holdfast } from 'holdfast'
import { usersFrames } from 'holdfast/internal'
try {
  holdfast(42)
} catch (error) {
  console.log(JSON.stringify({ frames: usersFrames(error), stack: error.stack, name: HoldfastError.name }))
}`

const FAILING_JOB = `import { holdfast } from 'holdfast'
const hf = holdfast('sqlite:app.db')
await hf.migrate()
const job = hf.job('fail', () => JSON.missing(), { retry: { maxAttempts: 1 } })
await job.start(hf, null, { id: 'j' })
await hf.worker([job]).drain()
await hf.close()`

beforeAll(() => {
  for (const place of ['installed', 'linked']) {
    mkdirSync(folder.file(`${place}/node_modules`), { recursive: true })
    writeFileSync(folder.file(`${place}/app.mjs`), APPLICATION)
  }
  symlinkSync(join(root, 'node_modules'), folder.file('node_modules'), 'junction')
  symlinkSync(root, folder.file('linked/node_modules/holdfast'), 'junction')
  for (const path of ['package.json', 'dist'])
    cpSync(join(root, path), folder.file(`installed/node_modules/holdfast/${path}`), { recursive: true })
})

async function run(...args: string[]) {
  return JSON.parse((await promisify(execFile)(process.execPath, args, { cwd: folder.path })).stdout)
}

const bundle = (options: BuildOptions) =>
  build({
    absWorkingDir: folder.path,
    bundle: true,
    platform: 'node',
    format: 'esm',
    tsconfigRaw: {},
    ...options,
  })

const failingLine = (place: string) => ({ file: realpathSync(folder.file(`${place}/app.mjs`)), line: 4 })

it("loads few modules for import 'holdfast'", async () => {
  const count = await run(
    '--input-type=module',
    '--eval',
    `import { Session } from 'node:inspector'
    await import('holdfast')
    const session = new Session()
    const urls = []
    session.connect()
    session.on('Debugger.scriptParsed', ({ params }) => urls.push(params.url))
    session.post('Debugger.enable')
    console.log(JSON.stringify(urls.filter((url) => url.startsWith('file:') && url.endsWith('js')).length))`,
  )
  expect(count).toBeGreaterThan(0)
  expect(count).toBeLessThanOrEqual(15)
})

it("does not load Node's HTTP modules for import 'holdfast'", async () => {
  const program = `await import('holdfast'); console.log(JSON.stringify(process.moduleLoadList))`
  const loaded: string[] = await run('--input-type=module', '--eval', program)
  expect(loaded).toContain('NativeModule crypto')
  expect(loaded.filter((name) => /^NativeModule (http|.*undici)/.test(name))).toEqual([])
})

it.each([
  ['installed', '--enable-source-maps'],
  ['installed', '--no-enable-source-maps'],
  ['linked', '--enable-source-maps'],
  ['linked', '--no-enable-source-maps'],
])("names only the user's line if the package is %s, with %s", async (place, flag) => {
  expect(await run(flag, `${place}/app.mjs`)).toMatchObject({
    frames: [failingLine(place)],
    name: 'HoldfastError',
  })
})

it.each(['installed', 'linked'])(
  "shows only the user's frames of a stored error if the package is %s",
  async (place) => {
    mkdirSync(folder.file(`${place}/src`))
    writeFileSync(folder.file(`${place}/src/job.mjs`), FAILING_JOB)
    const exec = (...args: string[]) =>
      promisify(execFile)(process.execPath, args, { cwd: folder.file(place) })
    await exec('--enable-source-maps', 'src/job.mjs')
    const { stdout } = await exec(
      join(root, 'dist/cli/main.js'),
      'jobs',
      'show',
      'j',
      '--store',
      'sqlite:app.db',
    )
    const frames = stdout.match(/^ +at .*/gm) ?? []
    expect(frames).not.toEqual([])
    expect(frames.filter((frame) => !frame.includes(`${place}/src/job.mjs`))).toEqual([])
  },
)

it("names the user's line in the application's own bundle", async () => {
  await bundle({ entryPoints: ['installed/app.mjs'], outfile: 'dist/app.mjs', sourcemap: true })
  expect((await run('--enable-source-maps', 'dist/app.mjs')).frames).toMatchObject([failingLine('installed')])
})

it("maps Holdfast's frames to the lines of its sources", async () => {
  const { stack } = await run('--enable-source-maps', 'installed/app.mjs')
  const [, file = '', line] = /node_modules.holdfast.(src.*\.ts):(\d+)/.exec(stack) ?? []
  expect(readFileSync(join(root, file), 'utf8').split('\n')[Number(line) - 1]).toContain('new HoldfastError')
})

it("lets an application's bundler drop unused code, without warnings", async () => {
  const stdin = { contents: "export { isHoldfastError } from 'holdfast'", resolveDir: folder.file('linked') }
  const { outputFiles, warnings } = await bundle({ stdin, minify: true, write: false })
  expect(warnings).toEqual([])
  expect(outputFiles?.[0]?.contents.length).toBeLessThan(60_000)
})
