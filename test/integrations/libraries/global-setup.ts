import { install } from './install.ts'

/** Installs each ORM and query builder in its oldest and newest supported version, and selects those. */
export default function setup(): void {
  const versions = ['oldest', 'newest']
  for (const version of versions) install(version)
  process.env.HOLDFAST_TEST_LIBRARIES = versions.join()
}
