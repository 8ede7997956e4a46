// holdfast-devtools/internal/postgres: the temporary server, for the examples and benchmarks of the repository.

export { TemporaryPostgres } from './temporary-postgres.ts'
