import { NOW_MS } from '../store/sql/store-time.ts'

/** The message columns that several tables share. */
export const MESSAGE = `  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text`

/** The default of a column with a time. SQLite needs the parentheses. */
export const NOW = { postgres: NOW_MS.postgres, sqlite: `(${NOW_MS.sqlite})` }
