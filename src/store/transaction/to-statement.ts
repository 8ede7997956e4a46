import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isList } from '../../core/validation/arguments.ts'
import type { Statement } from '../engine/engine.ts'
import type { DialectName } from '../sql/dialect.ts'
import { refuseTransactionControl } from '../sql/forbidden-statements.ts'
import { compileSql, type Sql, type SqlValue } from '../sql/sql.ts'
import type { Store } from '../store.ts'

/**
 * Compiles and validates a statement for the engine.
 * @throws PAYLOAD_INVALID if a parameter is undefined
 * @throws UNSUPPORTED if the statement begins or ends a transaction
 */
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

/**
 * Validates the statement. Rejects undefined parameters, because pg and libsql send them as null. An
 * accidental null would match no row in a WHERE clause, or erase a value in an UPDATE.
 */
function checked(statement: Statement, dialect: DialectName): Statement {
  refuseTransactionControl(statement.text, dialect)
  const missing = statement.values.indexOf(undefined as never)
  if (missing < 0) return statement
  throw new HoldfastError('PAYLOAD_INVALID', {
    subject: 'parameters of a statement',
    issues: [{ path: `$[${missing}]`, message: 'undefined is not a valid parameter; pass null instead' }],
  })
}
