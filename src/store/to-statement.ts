import { checkArguments, isList } from '../core/arguments.ts'
import { HoldfastError } from '../core/errors.ts'
import type { DialectName } from './dialect.ts'
import type { Statement } from './engine.ts'
import { compileSql, type Sql, type SqlValue } from './sql.ts'
import type { Store } from './store.ts'
import { refuseTransactionControl } from './transaction-control.ts'

/** A statement as an engine takes it. @throws PAYLOAD_INVALID for a parameter that is undefined; UNSUPPORTED for COMMIT and its kin */
export function toStatement(
  store: Store,
  statement: Sql | string,
  values: readonly SqlValue[] | undefined,
): Statement {
  if (typeof statement === 'string') {
    if (values !== undefined) checkArguments('the statement', isList('values', values))
    return checked({ text: statement, values: values ?? [], prepare: false }, store.dialect.name)
  }
  return checked({ ...compileSql(statement, store.dialect), prepare: true }, store.dialect.name)
}

/** A missing field would travel as null (pg, libsql), which `= null` then never equals, or which overwrites a column. */
function checked(statement: Statement, dialect: DialectName): Statement {
  refuseTransactionControl(statement.text, dialect)
  const missing = statement.values.indexOf(undefined as never)
  if (missing < 0) return statement
  throw new HoldfastError('PAYLOAD_INVALID', {
    subject: 'parameters of a statement',
    issues: [{ path: `$[${missing}]`, message: 'undefined is no value; write null' }],
  })
}
