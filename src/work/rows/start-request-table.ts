import { TEN_YEARS_MS } from '../../core/validation/option-schemas.ts'
import { type Ddl, quoteBody } from '../../store/migrations/ddl.ts'
import { NOW_MS } from '../../store/sql/store-time.ts'
import { WORK_ID_LENGTH_MAX } from './rows.ts'
import { SIGNAL_NUMBER } from './tables.ts'
import { MAX_INPUT_BYTES } from './value.ts'

const INPUT_BYTES = { postgres: 'octet_length(input)', sqlite: 'length(cast(input as blob))' }

/**
 * The parameters of the SQL function `start`. `timeout_ms` is not a valid option. It is listed so that the
 * function can tell the caller to use `total_timeout_ms`. Without it, PostgreSQL would only say that there is
 * no such function.
 */
const parameters = (input: string): string => `(
  name text,
  input ${input},
  id text default null,
  delay_ms bigint default null,
  priority integer default null,
  total_timeout_ms bigint default null,
  due_at timestamptz default null,
  timeout_ms bigint default null
)`

/**
 * `work_request`: one row per start that SQL or Python has requested, until a worker carries it out. See
 * start-requests.ts. The Python package inserts these rows itself.
 * - `request_id`: random. It becomes the item's id if the caller has given no `id`.
 * - `number`: orders the requests of one name.
 * - `input`: plain JSON, which no schema has checked.
 * - `trace`: the headers of the caller's trace, as JSON.
 *
 * The constraints reject requests that would be invalid for any job or saga. Their names say what is wrong,
 * because the caller sees them in the database's error. The function `start` sends no NOTIFY, which would
 * serialize commits and forbid two-phase commit.
 */
export const startRequestTable: Ddl = ({ table, index, nameOf }, { dialect, bigint }) => [
  `create table ${table('work_request')} (
  number ${SIGNAL_NUMBER[dialect]},
  request_id text not null ${dialect === 'postgres' ? 'primary key' : 'unique'},
  requested_at_ms ${bigint} not null default (${NOW_MS[dialect]}),
  name text not null constraint name_has_1_to_150_characters check (length(name) between 1 and 150),
  id text constraint id_has_1_to_${WORK_ID_LENGTH_MAX}_characters
    check (length(id) between 1 and ${WORK_ID_LENGTH_MAX}),
  input text constraint input_has_at_most_1_mib check (${INPUT_BYTES[dialect]} <= ${MAX_INPUT_BYTES}),
  trace text,
  priority integer constraint priority_is_0_to_1000 check (priority between 0 and 1000),
  delay_ms ${bigint} constraint delay_is_at_most_10_years check (delay_ms <= ${TEN_YEARS_MS}),
  total_timeout_ms ${bigint} constraint total_timeout_is_1_ms_to_10_years
    check (total_timeout_ms between 1 and ${TEN_YEARS_MS})
)`,
  `create index ${index('work_request_order')} on ${table('work_request')} (name, number)`,
  `create index ${index('work_request_id')} on ${table('work_request')} ((coalesce(id, request_id)))`,
  ...(dialect === 'postgres'
    ? [
        `create function ${nameOf('start')} ${parameters('jsonb')} returns text
language plpgsql as ${quoteBody(`declare
  random_id text := gen_random_uuid();
  now_ms bigint := ${NOW_MS.postgres};
begin
  if timeout_ms is not null then
    raise 'a start has no timeout_ms; pass total_timeout_ms' using errcode = 'invalid_parameter_value';
  end if;
  if due_at is not null and delay_ms is not null then
    raise 'pass either delay_ms or due_at' using errcode = 'invalid_parameter_value';
  end if;
  delay_ms := coalesce(delay_ms, ceil(date_part('epoch', due_at) * 1000)::bigint - now_ms);
  insert into ${table('work_request')}
    (request_id, requested_at_ms, name, id, input, priority, delay_ms, total_timeout_ms)
  values (random_id, now_ms, name, id, input::text, priority, delay_ms, total_timeout_ms);
  return coalesce(id, random_id);
end`)}`,
        // The overloads accept the input as `json` or as `text`. A string literal, a parameter and null have
        // no type, and PostgreSQL passes them to the overload for `text`.
        ...['json', 'text default null'].map(
          (input) => `create function ${nameOf('start')} ${parameters(input)} returns text language sql
as ${quoteBody(`select ${nameOf('start')}(
  name, input::jsonb, id, delay_ms, priority, total_timeout_ms, due_at, timeout_ms
)`)}`,
        ),
      ]
    : []),
]
