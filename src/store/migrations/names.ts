/** Puts the names of a store into SQL text that cannot have parameters, such as DDL. */

import { compileSql, literal } from '../sql/sql.ts'
import type { Store } from '../store.ts'

/** Returns the quoted name of one of Holdfast's tables, functions or indexes, such as `"audit"."holdfast_outbox"`. */
export function quotedName({ dialect, table }: Store, name: string): string {
  return compileSql(table(name), dialect).text
}

/** Matches `@schema@."holdfast_NAME"`, also as a string literal. */
const PLACEHOLDER = /('?)@schema@\.("\w+")\1/g

/** Replaces `@schema@` in a statement of a migration. The schema's name can contain any character. */
export function withSchema({ dialect, schema = 'public' }: Store, statement: string): string {
  const qualifier = dialect.name === 'postgres' ? `${dialect.quoteName(schema)}.` : ''
  return statement
    .replaceAll('$holdfast$', () => delimiterFor(schema))
    .replace(PLACEHOLDER, (_, quote, name) => (quote ? literal(qualifier + name) : qualifier + name))
}

/**
 * Dollar-quotes the body of a function or block, with a delimiter that does not occur in it. A fixed
 * delimiter could occur in the name of the schema, which is part of the body.
 */
export function quoteBody(body: string): string {
  const delimiter = delimiterFor(body)
  return `${delimiter}\n${body} ${delimiter}`
}

function delimiterFor(text: string): string {
  let tag = 'holdfast'
  while (text.includes(`$${tag}$`)) tag += '_'
  return `$${tag}$`
}

/** Returns a DO statement of PostgreSQL. */
export function block(statements: readonly string[], declarations = ''): string {
  return `do ${quoteBody(`${declarations}begin\n${statements.join(';\n')};\nend`)}`
}
