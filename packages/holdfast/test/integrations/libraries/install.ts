import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

// Prisma's native schema engine is not needed. Pointing to any executable prevents its download.
export const ENV = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: process.execPath, CHECKPOINT_DISABLE: '1' }

/** Installs the packages of one folder, unless they are up to date. */
export function installPackages(folder: string) {
  const cwd = fileURLToPath(new URL(`${folder}/`, import.meta.url))
  const run = (command: string, ...given: string[]) =>
    execFileSync(command, given, { cwd, env: ENV, stdio: ['ignore', 2, 2] })
  const changedAt = (file: string) => statSync(cwd + file, { throwIfNoEntry: false })?.mtimeMs ?? 0
  if (changedAt('node_modules/.package-lock.json') < changedAt('package-lock.json'))
    run('npm', 'ci', '--ignore-scripts', '--no-audit', '--no-fund')
  return { cwd, run }
}

/** Installs the libraries of one folder and generates Prisma's clients, unless they are up to date. */
export function install(version: string): void {
  const { cwd, run } = installPackages(version)
  for (const provider of ['postgresql', 'sqlite']) {
    if (existsSync(`${cwd}node_modules/generated-${provider}/index.js`)) continue
    mkdirSync(`${cwd}.cache`, { recursive: true })
    writeFileSync(
      `${cwd}.cache/schema.prisma`,
      `generator client {
        provider = "prisma-client-js"
        engineType = "client"
        output = "../node_modules/generated-${provider}"
      }
      datasource db {
        provider = "${provider}"
        ${version === 'oldest' ? 'url = env("DATABASE_URL")' : ''}
      }
      model item {
        id Int @id
      }`,
    )
    run(
      process.execPath,
      'node_modules/prisma/build/index.js',
      'generate',
      '--schema',
      '.cache/schema.prisma',
    )
  }
}
