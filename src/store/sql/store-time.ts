/** The store's clock as SQL. Statements read it through `dialect.nowMs`, and column defaults use these texts. */

const POSTGRES_SECONDS = "date_part('epoch', clock_timestamp())"

/** Milliseconds since 1970. */
export const NOW_MS = {
  postgres: `(${POSTGRES_SECONDS} * 1000)::bigint`,
  sqlite: "cast((julianday('now') - 2440587.5) * 86400000.0 as integer)",
}

/** Microseconds since 1970, on PostgreSQL. */
export const NOW_US = `(${POSTGRES_SECONDS} * 1000000)::bigint`
