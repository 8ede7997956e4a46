/**
 * Cleanups that run after each test file. Test files share loaded modules, so a module that they import must
 * not call `afterAll` at its top level: the hook would run only after the first file.
 */
const cleanups: (() => Promise<void>)[] = []

/** Registers `cleanup` for all test files of this worker. Later registrations run first. */
export function afterEachFile(cleanup: () => Promise<void>): void {
  cleanups.unshift(cleanup)
}

export async function runFileCleanups(): Promise<void> {
  for (const cleanup of cleanups) await cleanup()
}
