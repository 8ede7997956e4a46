/** The release from which this checkout must upgrade. docs/contributing/releasing.md says when to move it forward. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '#support/checkout'

export const PREVIOUS = {
  commit: '2f5d93cd919fdba608d24def39d8ffe797f6332e',
  version: '0.2.0',
  /** Its tests of the README and the tutorials, by their project in its vitest.config.ts. */
  documentationTests: {
    readme: ['test/system/docs/readme.test.ts'],
    long: [
      'test/system/docs/tutorial.e2e.test.ts',
      'test/system/docs/race-tutorial.e2e.test.ts',
      'test/system/docs/two-phase-tutorial.e2e.test.ts',
      'test/system/docs/guides.e2e.test.ts',
    ],
    python: [
      'test/system/python/microservices-tutorial.e2e.test.ts',
      'test/system/python/guides.e2e.test.ts',
    ],
  },
} as const

export const CACHE = join(root, '.cache/upgrade', PREVIOUS.commit.slice(0, 8))

export type Release = 'old' | 'new'

/** In each of these folders, `node_modules/holdfast` is the built package of that release. */
export const CHECKOUTS: Record<Release, string> = { old: join(CACHE, 'build'), new: root }

export const serviceOf = (release: Release): string => join(CHECKOUTS[release], '.cache/upgrade/service.mjs')

/** A user's environment names no database, and has no settings of the npm script that runs the tests. */
export const usersEnv = (): NodeJS.ProcessEnv =>
  Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^(PG|DATABASE_URL$|HOLDFAST_|VITEST|npm_(?!config_registry))/.test(name),
    ),
  )

/** Builds the release with its own lock file and build script, unless an earlier run has finished doing so. */
export function buildPreviousRelease(): void {
  const stamp = join(CHECKOUTS.old, 'built.txt')
  if (existsSync(stamp)) return
  console.log(`Building the previous release, ${PREVIOUS.commit}`)
  rmSync(CHECKOUTS.old, { recursive: true, force: true })
  extractRelease(PREVIOUS.commit, CHECKOUTS.old)
  for (const args of ['ci --no-audit --no-fund', 'run build'])
    execFileSync('npm', args.split(' '), { cwd: CHECKOUTS.old, env: usersEnv(), stdio: ['ignore', 2, 2] })
  writeFileSync(stamp, '')
}

/** Writes the files of a release's commit to `folder`, or only those under `paths`. */
export function extractRelease(commit: string, folder: string, ...paths: string[]): void {
  let archive: Buffer
  try {
    archive = execFileSync('git', ['archive', commit, ...paths], { cwd: root, maxBuffer: 2 ** 30 })
  } catch (cause) {
    const remedy = 'use a Git clone, and run "git fetch --unshallow" if it is shallow'
    throw new Error(`cannot read the release in commit ${commit}: ${remedy}`, { cause })
  }
  mkdirSync(folder, { recursive: true })
  execFileSync('tar', ['-x', '-C', folder], { input: archive })
}
