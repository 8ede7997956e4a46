import { writeFileSync } from 'node:fs'
import { runInThisContext } from 'node:vm'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { callStack, traceCallStacks } from '../../../src/race/scheduler/call-stacks.ts'

it('omits the frames that a wrong source map has placed in the project', async () => {
  const folder = tempFolder('stacks')
  onTestFinished(() => folder.remove())
  const [service, missing] = [folder.file('service.ts'), folder.file('query-builder.ts')]
  writeFileSync(service, '')
  const callIn = (filename: string) => runInThisContext('(next) => next()', { filename })
  const frames = await traceCallStacks(async () => callIn(service)(() => callIn(missing)(callStack))())
  const files = frames.map(({ file }: { file: string }) => file)
  expect(files).toContain(service)
  expect(files).not.toContain(missing)
})
