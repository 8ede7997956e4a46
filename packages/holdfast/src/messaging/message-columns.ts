/** The message columns that several tables share. */
export const MESSAGE = `  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text`

export const NOW = {
  postgres: '(extract(epoch from clock_timestamp()) * 1000)::bigint',
  sqlite: "(cast((julianday('now') - 2440587.5) * 86400000.0 as integer))",
}
