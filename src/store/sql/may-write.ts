import { stripQuoted } from './strip-quoted.ts'

/** These statements run code that their text does not show. */
const RUNS_CODE = /(?:^|;)\s*(?:call|do|execute|explain\b[^;]*\banalyze)\b/i
const QUERY = /^[\s(]*(?:select|with|values)\b/i
const BEFORE_PARENTHESIS = /([\p{L}_][\p{L}\p{N}_$.]*)\s*\(/gu

/**
 * Keywords that a parenthesis follows, and common functions of PostgreSQL that change no rows. The list only saves round
 * trips, so it need not be complete. A rollback does not undo a change of a sequence, so that is no write here.
 */
const HARMLESS = new Set(
  `all and any array as between by cast distinct else except exists filter from group having in intersect is join lateral
  like limit materialized not offset on or over row select some then union using values when where
  char decimal numeric timestamp varchar
  abs array_agg array_length avg bool_and bool_or ceil coalesce concat count current_setting date_part date_trunc extract
  floor generate_series greatest json_agg json_build_array json_build_object jsonb_agg jsonb_build_array jsonb_build_object
  least length lower max min nextval now nullif rank replace round row_number row_to_json set_config setval string_agg
  substring sum to_char to_json to_jsonb trim unnest upper`.split(/\s+/),
)

/** For a PostgreSQL statement that `isWrite` has passed: true if only the server can tell whether it writes. */
export function mayWrite(text: unknown): boolean {
  if (typeof text !== 'string') return false
  const bare = stripQuoted(text, 'postgres')
  if (RUNS_CODE.test(bare)) return true
  const queries = bare.split(';').filter((statement) => QUERY.test(statement))
  // `bare` lacks the names in quotes.
  if (queries.length > 0 && /"\s*\(/.test(text)) return true
  const names = queries.flatMap((query) =>
    [...query.matchAll(BEFORE_PARENTHESIS)].map(([, name = '']) => name),
  )
  return names.some((name) => !HARMLESS.has(name.toLowerCase()) && !/^pg_/i.test(name))
}

const ROW_LOCK = /\bfor\s+(?:no\s+key\s+|key\s+)?(?:update|share)\b/i

/** True for a SELECT with FOR UPDATE or FOR SHARE. */
export function locksRows(text: unknown): boolean {
  return typeof text === 'string' && ROW_LOCK.test(text) && ROW_LOCK.test(stripQuoted(text, 'postgres'))
}
