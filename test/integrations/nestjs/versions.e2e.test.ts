import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { cachedPackage } from '#support/packages/cached-package'

const { dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))

const PROGRAM = `
import { NestFactory } from '@nestjs/core'
import { holdfast, silentLog } from 'holdfast'
import { HoldfastModule } from 'holdfast/nestjs'

const hf = holdfast('sqlite:app.db', { log: { ...silentLog, warn: (message) => console.log(message) } })
await hf.migrate()
const mail = hf.job('mail', () => 'sent')
const providers = [{ provide: 'mail', useValue: mail }]
const root = { module: class App {}, imports: [HoldfastModule.forRoot({ hf })], providers }
const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false })
app.enableShutdownHooks()
console.log(await mail.run(undefined))
await app.close()`

function runOn(major: number) {
  using folder = tempFolder('nestjs')
  for (const name of ['dist', 'package.json'])
    cpSync(join(root, name), folder.file(`node_modules/holdfast/${name}`), { recursive: true })
  for (const name of Object.keys(dependencies))
    symlinkSync(join(root, 'node_modules', name), folder.file(`node_modules/${name}`))
  mkdirSync(folder.file('node_modules/@nestjs'))
  const core =
    major < 12 ? cachedPackage('@nestjs/core', String(major)) : join(root, 'node_modules/@nestjs/core')
  symlinkSync(core, folder.file('node_modules/@nestjs/core'))
  writeFileSync(folder.file('main.mjs'), PROGRAM)
  return spawnSync(process.execPath, ['main.mjs'], { cwd: folder.path, encoding: 'utf8' })
}

it.each([11, 12])('runs a standalone worker on NestJS %i, without a warning', (major) => {
  const { status, stdout, stderr } = runOn(major)
  expect([status, stdout], stderr).toEqual([0, 'sent\n'])
})

it('rejects NestJS 10 before any work runs', () => {
  const { status, stdout, stderr } = runOn(10)
  expect([status, stdout]).toEqual([1, ''])
  expect(stderr).toMatch(/not tested with @nestjs\/core 10\..*install @nestjs\/core@">=11"/)
})
