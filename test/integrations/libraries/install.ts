import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

// Prisma's native engines are not needed. Pointing to any file prevents their download.
export const ENV = {
  ...process.env,
  PRISMA_SCHEMA_ENGINE_BINARY: process.execPath,
  PRISMA_QUERY_ENGINE_LIBRARY: fileURLToPath(import.meta.url),
  CHECKPOINT_DISABLE: '1',
}

/** Installs the packages of one folder, unless they are up to date. */
export function installPackages(folder: string) {
  const cwd = fileURLToPath(new URL(`${folder}/`, import.meta.url))
  const run = (command: string, ...given: string[]) =>
    execFileSync(command, given, { cwd, env: ENV, stdio: ['ignore', 2, 2] })
  const changedAt = (file: string) => statSync(cwd + file, { throwIfNoEntry: false })?.mtimeMs ?? 0
  if (changedAt('node_modules/.package-lock.json') < changedAt('package-lock.json'))
    run('npm', 'ci', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error')
  return { cwd, run }
}

/** Installs the libraries of one folder and generates Prisma's clients, unless they are up to date. */
export function install(version: string): void {
  installPackages(version)
  for (const provider of ['postgresql', 'sqlite']) generateClient(version, provider, provider, 'client')
}

/** Generates the client that Prisma 6 has by default, and returns the name of its package. */
export function generateRustClient(version: string): string {
  return generateClient(version, 'rust', 'postgresql', 'library')
}

function generateClient(version: string, name: string, provider: string, engineType: string): string {
  const { cwd, run } = installPackages(version)
  const output = `generated-${name}`
  if (existsSync(`${cwd}node_modules/${output}/index.js`)) return output
  mkdirSync(`${cwd}.cache`, { recursive: true })
  writeFileSync(
    `${cwd}.cache/schema.prisma`,
    `generator client {
      provider = "prisma-client-js"
      engineType = "${engineType}"
      output = "../node_modules/${output}"
    }
    datasource db {
      provider = "${provider}"
      ${version === 'oldest' ? 'url = env("DATABASE_URL")' : ''}
    }
    model item {
      id Int @id
    }`,
  )
  run(process.execPath, 'node_modules/prisma/build/index.js', 'generate', '--schema', '.cache/schema.prisma')
  return output
}
