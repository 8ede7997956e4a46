/**
 * Notices a consumer whose name has changed in the code, but not in the store. It would handle all retained events again.
 *
 * That a stored name is missing from a process proves nothing, because it may belong to another worker or service. So the
 * store also keeps a hash of each consumer's code. A new name is taken for a rename only if it has the code of a
 * consumer that this process does not define.
 */
import { createHash } from 'node:crypto'
import { basename } from 'node:path'
import { usersFrames } from '../../core/diagnostics/users-frames.ts'
import { shellWord } from '../../core/text/shell-word.ts'
import { checkArguments } from '../../core/validation/arguments.ts'

export interface ConsumerCode {
  /** Undefined if the handlers do not show their code. */
  readonly hash: string | undefined
  /** True if the definition has `from`, and thus says that the consumer is new. */
  readonly hasStart: boolean
  /** The names of all consumers of the topic that this process defines, whichever worker runs them. */
  readonly definedNames: ReadonlySet<string>
}

/** Call it while the consumer is defined. The hash includes the file, because middleware makes all handlers look alike. */
export function hashOfHandlers(
  handlers: Iterable<readonly [type: string, handler: unknown]>,
): string | undefined {
  const texts = [...handlers].map(([type, handler]) => `${type} ${handler}`.replace(/\s+/g, ' ')).sort()
  if (texts.some((text) => text.endsWith('{ [native code] }'))) return undefined
  const file = basename(usersFrames(new Error('where'))[0]?.file ?? '')
  return createHash('sha256')
    .update(JSON.stringify([file, texts]))
    .digest('base64url')
}

interface StoredCode {
  readonly name: string
  readonly group: string
  readonly codeHash: string | null
}

/**
 * `stored` are the known names of the topic, each consumer's current name last.
 * @throws CONFIG_INVALID if the new name probably stands for one of them
 */
export function checkIsNew(
  { topic, name, code }: { readonly topic: string; readonly name: string; readonly code?: ConsumerCode },
  stored: readonly StoredCode[],
): void {
  if (code?.hash === undefined || code.hasStart) return
  const isDefined = (group: string) =>
    stored.some((row) => row.group === group && code.definedNames.has(row.name))
  const former = stored.findLast((row) => row.codeHash === code.hash && !isDefined(row.group))?.name
  checkArguments(
    `consumer "${name}" of "${topic}"`,
    former === undefined ||
      `it has the code of "${former}", and would handle that consumer's events again; if you have renamed it, run ` +
        `"holdfast consumers rename ${shellWord(former)} ${shellWord(name)}"; if it is another consumer, give it the option from: 'earliest' or 'latest'`,
  )
}
