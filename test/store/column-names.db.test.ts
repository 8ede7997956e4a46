/** All tables use names and keys that every supported or planned database accepts. */

import { expect, it } from 'vitest'
import { freshStore } from '#support/stores'
import { writeIdempotencyRecord } from '../../src/primitives/idempotency/record.ts'
import { IDEMPOTENCY_RECORD_KEY_MAX } from '../../src/primitives/idempotency/record-key.ts'

/** Reserved words of MariaDB 12, MySQL 9 and PostgreSQL 18 that could name a column. */
const RESERVED = new Set(
  `accessible add all alter analyse analyze and any array as asc asensitive asymmetric before between bigint binary blob
  both by call cascade case cast change char character check collate column condition constraint continue convert create
  cross cube cume_dist current_date current_role current_time current_timestamp current_user cursor database databases
  day_hour day_microsecond day_minute day_second dec decimal declare default deferrable delayed delete dense_rank desc
  describe deterministic distinct distinctrow div do double drop dual each else elseif empty enclosed end escaped except
  exists exit explain false fetch first_value float float4 float8 for force foreign from fulltext function general
  generated get grant group grouping groups having high_priority hour_microsecond hour_minute hour_second if ignore in
  index infile initially inner inout insensitive insert int int1 int2 int3 int4 int8 integer intersect interval into
  io_after_gtids io_before_gtids is iterate join json_table key keys kill lag last_value lateral lead leading leave left
  like limit linear lines load localtime localtimestamp lock long longblob longtext loop low_priority manual
  master_heartbeat_period master_ssl_verify_server_cert match maxvalue mediumblob mediumint mediumtext middleint
  minute_microsecond minute_second mod modifies natural not no_write_to_binlog nth_value ntile null numeric of offset on
  only optimize optimizer_costs option optionally or order out outer outfile over parallel partition percent_rank placing
  precision primary procedure purge qualify range rank read reads read_write real recursive references regexp release
  rename repeat replace require resignal restrict return returning revoke right rlike row row_number rows schema schemas
  second_microsecond select sensitive separator session_user set show signal slow smallint some spatial specific sql
  sqlexception sqlstate sqlwarning sql_big_result sql_calc_found_rows sql_small_result ssl starting stored straight_join
  symmetric system table tablesample terminated then tinyblob tinyint tinytext to trailing trigger true undo union unique
  unlock unsigned update usage use user using utc_date utc_time utc_timestamp values varbinary varchar varcharacter
  variadic varying virtual when where while window with write xor year_month zerofill`.split(/\s+/),
)

it('does not use reserved words as column names', async () => {
  await using opened = await freshStore('sqlite')
  const columns = await opened.store.query<{ place: string; name: string }>(
    `select t.name || '.' || c.name as place, c.name from sqlite_schema as t, pragma_table_info(t.name) as c
      where t.type = 'table' and t.name like 'holdfast_%'`,
  )
  expect(columns.length).toBeGreaterThan(100)
  expect(columns.filter(({ name }) => RESERVED.has(name)).map(({ place }) => place)).toEqual([])
})

it('accepts keys of idempotency records up to 768 characters, which are 3,072 bytes', async () => {
  await using opened = await freshStore('sqlite')
  const { store } = opened
  const key = {
    scope: 's'.repeat(IDEMPOTENCY_RECORD_KEY_MAX.scope),
    id: 'i'.repeat(IDEMPOTENCY_RECORD_KEY_MAX.id),
    phase: 'p'.repeat(IDEMPOTENCY_RECORD_KEY_MAX.phase),
  }
  expect((key.scope + key.id + key.phase).length * 4).toBeLessThanOrEqual(3_072)
  expect(await store.transaction((tx) => writeIdempotencyRecord(tx, key))).toEqual({ kind: 'first' })
})
