/** For tests that install Holdfast from Git, as a user would. */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { cpSync, existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { expect } from 'vitest'
import { root } from '../checkout.ts'
import { tempFolder } from '../files.ts'

/** Returns a user's environment, which names no database and has no settings of the npm script that runs the test. */
export function usersEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) =>
        !/^(PG|GIT_(DIR|INDEX_FILE|WORK_TREE)$|DATABASE_URL$|HOLDFAST_|npm_(?!config_registry))/.test(name),
    ),
  )
}

/**
 * Commits the files of the work tree to a new repository in `folder`. An installation from the checkout itself would
 * test its last commit, and miss every change since.
 */
export function commitWorkTree(folder: string): void {
  const git = (cwd: string, ...args: string[]): string =>
    execFileSync('git', args, { cwd, env: usersEnvironment(), encoding: 'utf8' })
  const files = git(root, 'ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0')
  for (const file of files)
    if (file !== '' && existsSync(join(root, file))) cpSync(join(root, file), join(folder, file))
  git(folder, 'init', '--quiet')
  git(folder, 'add', '--all', '--force')
  const settings = ['user.name=test', 'user.email=test@example.com', 'commit.gpgSign=false', 'gc.auto=0']
  git(folder, ...settings.flatMap((setting) => ['-c', setting]), 'commit', '--quiet', '--message=work tree')
}

/** Asserts that the package `holdfast` in `project` has exactly the files of `tarball`, with the same contents. */
export function expectLibraryOf(tarball: string, project: string): void {
  using unpacked = tempFolder('tarball')
  execFileSync('tar', ['-xzf', tarball, '-C', unpacked.path])
  const packed = digestsIn(unpacked.file('package'))
  expect(Object.keys(packed)).toContain('dist/index.js')
  expect(digestsIn(join(project, 'node_modules/holdfast'))).toEqual(packed)
}

function digestsIn(folder: string): Record<string, string> {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(folder, join(entry.parentPath, entry.name)))
    // pnpm puts the package's own commands there.
    .filter((file) => !file.startsWith('node_modules/.bin/'))
  const digestOf = (file: string) =>
    createHash('sha256')
      .update(readFileSync(join(folder, file)))
      .digest('hex')
  return Object.fromEntries(files.map((file) => [file, digestOf(file)]))
}
