/** Reads the comparisons in a WHERE condition. */
import { lastName, printSql, type SqlNode } from './parser.ts'

/** A value in a statement: a parameter such as `$1`, or a literal. */
export type Operand = { readonly parameter: number } | { readonly literal: string }

export interface ColumnName {
  /** The table or alias before the dot. */
  readonly qualifier: string | undefined
  /** The name of the column, or `*`. */
  readonly name: string
}

/** Splits `a and (b and c)` into its three parts. */
function conjunctsOf(condition: SqlNode | undefined): SqlNode[] {
  if (condition === undefined) return []
  return condition.BoolExpr?.boolop === 'AND_EXPR'
    ? condition.BoolExpr.args.flatMap(conjunctsOf)
    : [condition]
}

export function columnOf(expression: SqlNode | undefined): ColumnName | undefined {
  const fields: SqlNode[] | undefined = expression?.ColumnRef?.fields
  return fields && { qualifier: fields.at(-2)?.String.sval, name: lastName(fields) }
}

export function operandOf(expression: SqlNode | undefined): Operand | undefined {
  if (expression?.TypeCast !== undefined) return operandOf(expression.TypeCast.arg)
  if (expression?.ParamRef !== undefined) return { parameter: expression.ParamRef.number }
  const { ival, fval, sval, boolval } = expression?.A_Const ?? {}
  // The parser omits the value field if the value is 0 or false.
  const value = ival ? (ival.ival ?? 0) : boolval ? (boolval.boolval ?? false) : (fval?.fval ?? sval?.sval)
  return value === undefined ? undefined : { literal: String(value) }
}

/** Returns both sides of `a = b` or `a in (b)`, in both orders. */
function sidesOf({ A_Expr: test }: SqlNode): [SqlNode, SqlNode][] {
  if (test === undefined || lastName(test.name) !== '=') return []
  const { kind, lexpr, rexpr } = test
  if (kind === 'AEXPR_IN') return rexpr.List.items.length === 1 ? [[lexpr, rexpr.List.items[0]]] : []
  if (kind !== 'AEXPR_OP') return []
  return [
    [lexpr, rexpr],
    [rexpr, lexpr],
  ]
}

/** Returns the parts of a condition that have the form `column = value`. */
export function equalitiesOf(condition: SqlNode | undefined): [ColumnName, Operand][] {
  return conjunctsOf(condition)
    .flatMap(sidesOf)
    .flatMap(([left, right]): [ColumnName, Operand][] => {
      const column = columnOf(left)
      const operand = operandOf(right)
      return column && operand ? [[column, operand]] : []
    })
}

/**
 * Normalizes a value, so that values that PostgreSQL may consider equal, such as 1 and '1.0', give the same string.
 * Returns undefined for dates and objects, which have too many representations, and for NULL, which equals nothing.
 */
export function keyText(value: unknown): string | undefined {
  if (value === undefined || typeof value === 'object') return undefined
  const text = String(value).trim().toLowerCase()
  if (/^\d{4}-\d\d-\d\d/.test(text)) return undefined
  if (text === 'true' || text === 't') return '1'
  if (text === 'false' || text === 'f') return '0'
  return /^[+-]?[\d.]{1,15}$/.test(text) && !Number.isNaN(Number(text)) ? String(Number(text)) : text
}

export function quotedName(name: string): string {
  return printSql({ ColumnRef: { fields: [{ String: { sval: name } }] } })
}

export interface CheckedKey {
  /** The columns as SQL, possibly inside `lower` or `upper`. */
  readonly columns: readonly string[]
  readonly where?: string
}

/**
 * Derives a unique index from a condition like `lower(email) = $1 and deleted_at is null`. Returns undefined
 * if the condition has another form.
 */
export function checkedKey(condition: SqlNode | undefined): CheckedKey | undefined {
  const parts = new Set<string>()
  const filters = new Set<string>()
  for (const part of conjunctsOf(condition)) {
    const isNull = part.NullTest?.nulltesttype === 'IS_NULL' ? columnOf(part.NullTest.arg) : undefined
    const [compared] = sidesOf(part).flatMap(([left, right]) => {
      const [fold, inner] = withoutFold(left)
      const column = columnOf(inner)
      return column && operandOf(withoutFold(right)[1]) ? { fold, name: column.name } : []
    })
    const flag = columnOf(part)
    if (isNull !== undefined) filters.add(`${quotedName(isNull.name)} is null`)
    else if (flag !== undefined) filters.add(quotedName(flag.name))
    else if (compared === undefined) return undefined
    else {
      const { fold, name } = compared
      parts.add(fold === undefined ? quotedName(name) : `${fold}(${quotedName(name)})`)
    }
  }
  if (parts.size === 0) return undefined
  const key = { columns: [...parts] }
  return filters.size === 0 ? key : { ...key, where: [...filters].join(' and ') }
}

function withoutFold(expression: SqlNode): [fold: string | undefined, inner: SqlNode] {
  const name = expression.FuncCall && lastName(expression.FuncCall.funcname)
  return name === 'lower' || name === 'upper' ? [name, expression.FuncCall.args[0]] : [undefined, expression]
}
