// holdfast-devtools/internal/postgres: the temporary server, for the examples and benchmarks of the repository.

export { findPostgres } from './binaries.ts'
export { TemporaryPostgres } from './temporary-postgres.ts'
