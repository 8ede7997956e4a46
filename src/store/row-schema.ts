import * as v from 'valibot'
import { isSchema } from '../core/validation/arguments.ts'
import { valueThat } from '../core/validation/option-schemas.ts'
import { checkSchema, type SchemaOutput, type StandardSchemaV1 } from '../core/validation/standard-schema.ts'

/** One row, with the column names of the database and the values of the driver. Nothing has checked them. */
export type Row = Record<string, unknown>

export type RowSchema = StandardSchemaV1<unknown, unknown> | undefined

/** The output of the schema, or an unchecked `Row` if there is none. */
export type RowOf<Schema extends RowSchema> = Schema extends undefined ? Row : SchemaOutput<Schema>

export interface RowOptions<Schema extends RowSchema> {
  /**
   * A Standard Schema, for example from zod, valibot or arktype, that checks each row and gives it its type.
   * It receives raw rows, with the database's column names and the driver's values, without your ORM's
   * mapping. Default: the values are `unknown`.
   */
  readonly schema?: Schema
}

export const rowSchema = v.optional(
  valueThat<NonNullable<RowSchema>>('a Standard Schema', (value) => isSchema('schema', value) === true),
)

/** Returns a promise only if the schema is asynchronous. @throws PAYLOAD_INVALID */
export function checkedRow<Schema extends RowSchema>(
  table: string,
  schema: Schema | undefined,
  row: Row,
): RowOf<Schema> | Promise<RowOf<Schema>> {
  return (schema === undefined ? row : checkSchema(`a row of "${table}"`, schema, row)) as RowOf<Schema>
}
