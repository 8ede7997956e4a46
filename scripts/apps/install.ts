import { execFile } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

export const APPS = ['nestjs-prisma', 'fastify-drizzle'] as const
export type App = (typeof APPS)[number]

const root = fileURLToPath(new URL('../..', import.meta.url))

export function folderOf(app: App | 'nextjs'): string {
  return join(root, 'examples/apps', app)
}

/**
 * Packs Holdfast into `folder` and returns the path of the tarball. With a symlink instead, an application
 * would load a second copy of NestJS from this repository.
 */
export async function pack(folder: string): Promise<string> {
  return join(folder, await npm(root, ['pack', '--silent', '--ignore-scripts', '--pack-destination', folder]))
}

/** Installs the dependencies of an application and the packed Holdfast, and compiles the application. */
export async function install(app: App | 'nextjs', tarball: string): Promise<void> {
  const folder = folderOf(app)
  // Every build has the same version number, so npm might keep the old copy.
  rmSync(join(folder, 'node_modules/holdfast'), { recursive: true, force: true })
  await npm(folder, [
    'install',
    '--no-save',
    '--ignore-scripts',
    '--prefer-offline',
    '--no-audit',
    '--no-fund',
    tarball,
  ])
  // `prisma generate` does not use the schema engine, but downloads it unless this variable names a file.
  await npm(folder, ['run', 'build'], {
    PRISMA_SCHEMA_ENGINE_BINARY: process.execPath,
    CHECKPOINT_DISABLE: '1',
  })
}

export async function npm(
  cwd: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv = {},
): Promise<string> {
  const options = { cwd, env: { ...process.env, ...env }, shell: process.platform === 'win32' }
  const { stdout } = await promisify(execFile)('npm', args, options).catch((error) => {
    throw new Error(`npm ${args.join(' ')} failed in ${cwd}\n${error.stdout}\n${error.stderr}`)
  })
  return stdout.trim()
}
