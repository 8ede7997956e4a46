/** Statements that Holdfast sends after a callback, which may have switched roles or made its transaction read-only. */

import { literal } from '../sql/sql.ts'
import type { Statement } from './engine.ts'

/**
 * Returns a DO block of PostgreSQL that runs `body` as `role`. It does nothing in a read-only transaction.
 * `variables` declares what `body` needs.
 */
export function ownRoleBlock(role: string, variables: string, body: string): Statement {
  const block = `
    declare
      own_role text := current_setting('role');
      has_switched boolean := current_user <> ${asText(role)};
      ${variables}
    begin
      if current_setting('transaction_read_only') = 'on' then return; end if;
      if has_switched then perform set_config('role', ${asText(role)}, true); end if;
      ${body}
      if has_switched then perform set_config('role', own_role, true); end if;
    end`
  // A text with a semicolon cannot share the round trip of COMMIT, so they are escaped.
  const quoted = `E${literal(block.replace(/\n\s+/g, ' ')).replace(/^E/, '')}`.replaceAll(';', '\\073')
  return { text: `do ${quoted}`, values: [], prepare: false }
}

/** A DO block has no parameters. Hexadecimal digits need no escaping, neither for PostgreSQL nor for a library. */
export function asText(value: string): string {
  return `convert_from(decode('${hexOf(value)}', 'hex'), 'UTF8')`
}

export function hexOf(value: string): string {
  return Buffer.from(value).toString('hex')
}
