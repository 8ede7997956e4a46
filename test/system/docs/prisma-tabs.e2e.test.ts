/**
 * Runs the two tabs for Prisma of docs/essentials/transactions.md, with the packages of the project `libraries`.
 * @module-tag slow
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshPool } from '#support/postgres'
import { ENV, installPackages } from '../../integrations/libraries/install.ts'
import { readBlocks } from './blocks.ts'

const blocks = readBlocks(readFileSync(join(root, 'docs/essentials/transactions.md'), 'utf8'))
const blockWith = (words: string) => blocks.find(({ text }) => text.includes(words))?.text ?? ''
const OUTPUT = `${blocks.find(({ info }) => info === 'text')?.text}\n`

async function project() {
  const libraries = join(installPackages('newest').cwd, 'node_modules')
  const [database, folder] = [await freshPool(), tempFolder('prisma-tab')]
  onTestFinished(() => database[Symbol.asyncDispose]())
  onTestFinished(() => folder.remove())
  await database.pool.query(
    'create table orders (id text primary key); create table invoices (id text primary key)',
  )
  linkPackages(folder.path, 'tsx', 'zod')
  for (const name of ['@prisma', 'prisma', 'pg'])
    symlinkSync(join(libraries, name), folder.file(`node_modules/${name}`), 'junction')
  writeFileSync(folder.file('package.json'), '{ "type": "module" }\n')
  const options = { cwd: folder.path, env: { ...ENV, DATABASE_URL: database.url }, encoding: 'utf8' } as const
  return { folder, node: (...args: string[]) => execFileSync(process.execPath, args, options) }
}

it('writes the invoice with Prisma 7', async () => {
  const { folder, node } = await project()
  // `prisma init` writes these two blocks.
  const head = `
    generator client {
      provider = "prisma-client"
      output = "./generated/prisma"
    }
    datasource db {
      provider = "postgresql"
    }`
  writeFileSync(folder.file('schema.prisma'), `${head}\n${blockWith('model orders')}\n`)
  node('node_modules/prisma/build/index.js', 'generate', '--schema', 'schema.prisma')
  writeFileSync(folder.file('shop.mts'), blockWith('new PrismaPg(pool)'))
  expect(node('--import', 'tsx', 'shop.mts')).toBe(OUTPUT)
})

it('writes the invoice with Prisma 8', async () => {
  const { folder, node } = await project()
  // The command line of Prisma 8 cannot be installed beside that of Prisma 7, so the contract is built in code.
  const head = `
    import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder'
    import connect from '@prisma/orm-postgres/runtime'
    const postgres = (options) => connect({ ...options, verifyContractSignature: false })
    const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }) => {
      const table = (name) => model(name, { fields: { id: field.column(type.String()).id() } })
      return { models: { orders: table('orders'), invoices: table('invoices') } }
    })`
  mkdirSync(folder.file('src/prisma'), { recursive: true })
  writeFileSync(folder.file('src/prisma/db.ts'), `${head}\n${blockWith('postgres({ contract, pg: pool })')}`)
  writeFileSync(folder.file('shop.mts'), blockWith("from './src/prisma/db.ts'"))
  expect(node('shop.mts')).toBe(OUTPUT)
})
