/** Runs once in the main process, before the tests that need a database. Workers inherit its environment. */
import type { TestProject } from 'vitest/node'
import { type DatabaseSources, prepareDatabaseSources } from './database/sources.ts'
import { replacementIfOlderThan } from './packages/postgres-release.ts'
import { type PostgresServer, startPostgres } from './postgres-server.ts'
import { openRunFolder } from './run-folder.ts'
import { stopSharedServers } from './servers.ts'

declare module 'vitest' {
  export interface ProvidedContext {
    /** The superuser URL of the PostgreSQL test server. */
    postgresUrl: string
    /** The templates from which test databases are copied. */
    databaseSources: DatabaseSources
    /** Whether tests take turns on migrated databases. vitest.config.ts sets it for the quick tests. */
    reusesDatabases?: boolean
    /** The oldest major version of PostgreSQL that has what the project's tests use. */
    oldestPostgres?: number
  }
}

export default async function setup(project: TestProject): Promise<() => Promise<void>> {
  const folder = openRunFolder()
  const killSync = () => {
    stopSharedServers(folder.path)
    folder.remove()
  }
  process.once('exit', killSync) // an interrupted run does not reach the teardown
  const given = process.env.HOLDFAST_TEST_POSTGRES_URL
  const own = given === undefined ? await startSharedServer(project).catch(endRun) : undefined
  if (own !== undefined) console.log(`Started ${own.description}`)
  const postgresUrl = given ?? own?.url ?? ''
  project.provide('postgresUrl', postgresUrl)
  process.env.HOLDFAST_TEST_POSTGRES_URL = postgresUrl

  const { sources, remove } = await prepareDatabaseSources(postgresUrl)
  project.provide('databaseSources', sources)
  return async () => {
    process.off('exit', killSync)
    await (own === undefined ? remove() : own.stop())
    killSync()
    // In watch mode, the next run starts a new server.
    if (own !== undefined) delete process.env.HOLDFAST_TEST_POSTGRES_URL
  }
}

async function startSharedServer(project: TestProject): Promise<PostgresServer> {
  const { oldestPostgres } = project.getProvidedContext()
  const isChosen = oldestPostgres === undefined || process.env.HOLDFAST_TEST_POSTGRES_VERSION
  return startPostgres({}, isChosen ? undefined : replacementIfOlderThan(oldestPostgres))
}

/** If the setup threw this error, Vitest would first report "No test files found". */
function endRun(error: Error): never {
  console.error(`${error.message}\nTo use a running server instead, set HOLDFAST_TEST_POSTGRES_URL.`)
  process.exit(1)
}
