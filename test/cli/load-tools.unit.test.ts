import { execFileSync } from 'node:child_process'
import { afterAll, expect, it, vi } from 'vitest'
import { tempFolder } from '#support/files'
import { toolCommands } from '../../devtools/src/cli/index.ts'
import { TOOL_SUMMARIES } from '../../src/cli/load-tools.ts'
import { holdfast } from './run.ts'

const folder = tempFolder('load-tools')
afterAll(folder.remove)

/** Returns a loader that fails with the error that Node throws for `specifier` in an empty project. */
function failingImport(specifier: string): () => Promise<never> {
  const script = `import('${specifier}').catch(({ code, message }) => console.log(JSON.stringify({ code, message })))`
  const output = execFileSync(process.execPath, ['-e', script], { cwd: folder.path, encoding: 'utf8' })
  return () => Promise.reject(Object.assign(new Error(), JSON.parse(output)))
}

it("the CLI's summaries of the devtools commands match those in the devtools package", () => {
  expect(TOOL_SUMMARIES).toEqual(Object.fromEntries(toolCommands.map(({ name, summary }) => [name, summary])))
})

it.each([
  ['--help', 0],
  ['--version', 0],
  ['migrate --help', 0],
  ['sagas show race', 0],
  ['hnut', 0],
  ['hunt --help', 1],
  ['help hunt', 1],
  ['--json race', 1],
])('the command "%s" imports the devtools package %i times', async (line, times) => {
  const importTools = vi.fn(async () => ({ toolCommands }))
  await holdfast(line.split(' '), {}, { importTools })
  expect(importTools).toHaveBeenCalledTimes(times)
})

it('prints the install line if the package is missing', async () => {
  const importTools = failingImport('holdfast-devtools/cli')
  const { code, err, json } = await holdfast(['hunt', '--json', '--', 'npm', 'test'], {}, { importTools })
  expect(err).toBe(
    'holdfast: "hunt" needs the package holdfast-devtools: run "npm install --save-dev holdfast-devtools"\n' +
      'Until it is published, install its tarball as node_modules/holdfast/docs/get-started/install.md shows.\n',
  )
  expect(code).toBe(2)
  expect(json()).toMatchObject({ error: { code: 'DEVTOOLS_MISSING', outcome: 'not-applied' } })
})

it.each(['holdfast-devtools-parser', './holdfast-devtools/cli.js'])(
  'reports the missing module %s without suggesting that the devtools be installed',
  async (name) => {
    const { code, err } = await holdfast(['race'], {}, { importTools: failingImport(name) })
    expect(err).toMatch(/^holdfast: .*Cannot find /)
    expect(err).not.toContain('npm install')
    // Exit code 1 would mean that a race was found.
    expect(code).toBe(2)
  },
)
