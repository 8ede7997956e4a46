import type { IncomingMessage } from 'node:http'
import * as v from 'valibot'
import { type AdminOptions, AdminSchema } from '../admin/options.ts'
import type { Logger } from '../core/diagnostics/log.ts'
import { type EntriesOf, flag, functionOf, log, valueThat } from '../core/validation/option-schemas.ts'
import type { StudioAction } from './protocol.ts'

type AuthorizeResult = string | false | null | undefined

/**
 * | threat | protection |
 * | --- | --- |
 * | another site sends an action | actions need POST (else 405), `application/json` (415) and a known `Origin` (403) |
 * | DNS rebinding | `Host` must be `localhost`, an IP address or a name in `origins` (421). `X-Forwarded-Host` is ignored |
 * | HTML in stored text | it is shown as text. The content security policy allows one script and one style sheet by hash, and forbids HTML from strings |
 * | framing, caches | every reply has `frame-ancestors 'none'` and `Cache-Control: no-store` |
 * | large requests | at most 100,000 bytes (413) |
 * | other users of the machine that runs `holdfast studio` | a one-time token, exchanged for a session that ends with the process. The session is not a cookie, because browsers send cookies to all ports of a host |
 *
 * The requests between the page and the handler are not a public API. Use `createAdmin`, or the command line
 * with `--json`.
 *
 * - A visible page polls every 3 seconds, and all pages of one handler share their results. At most two reads
 *   run concurrently, and 50 wait. The search box uses two connections, and every other read uses one. The
 *   overview sends about 45 statements, whatever the number of kinds and schedules, and a few more for each
 *   table that has a large backlog.
 * - Counts stop at 10,000 rows, and say so. Only the backlog is counted further.
 * - Handled events are searched in windows of 100,000.
 *
 * Search is case-insensitive, and covers ids, keys, errors and inputs. A list shows exact ids and keys first.
 * It then searches failed, stuck and retrying work, however much has completed since, and then the rest. One
 * page reads at most 10,000 rows and 16 MiB of each of these two groups, or 2,500 rows with `redact`.
 * Continue the search keeps looking until the next match. `holdfast jobs list --search` searches to the end
 * by itself.
 *
 * The search box at the top searches failed, stuck and retrying work in the same way, and the newest 1,000
 * rows of everything else. An action on all matches searches only the oldest rows to which it can apply, and
 * its dialog says so.
 */
export interface StudioOptions<Request = IncomingMessage> extends AdminOptions {
  /**
   * Receives the request object of your framework. To allow the action, return the operator's name, which the
   * audit log records. Any other result, including `true`, denies the action.
   */
  readonly authorize: (request: Request, action: StudioAction) => AuthorizeResult | Promise<AuthorizeResult>
  /**
   * The server's origins, such as `https://admin.example.com`. Not needed for localhost or IP addresses.
   * Default: none.
   */
  readonly origins?: readonly string[] | undefined
  /** Rejects all actions. Default false. */
  readonly readOnly?: boolean | undefined
  /** Receives the errors of failed requests. Default: the console. */
  readonly log?: Logger | undefined
}

const origin = valueThat<string>(
  'an origin such as "https://admin.example.com"',
  (value) => typeof value === 'string' && /^https?:\/\/[^/*]+\/?$/.test(value) && URL.canParse(value),
)

export const StudioSchema = v.object({
  ...AdminSchema.entries,
  authorize: functionOf<StudioOptions<unknown>['authorize']>(),
  origins: v.optional(v.array(origin, 'must be an array'), []),
  readOnly: v.optional(flag, false),
  log,
} satisfies EntriesOf<StudioOptions>)

export type ResolvedStudio = v.InferOutput<typeof StudioSchema>
