import { availableParallelism } from 'node:os'

/**
 * The number of test files that run at once. It exceeds the cores, because tests often wait for a timer or a
 * process. It has a maximum, because each worker keeps dozens of connections to one server.
 */
export const WORKERS = Math.min(availableParallelism() + 1, 8)
