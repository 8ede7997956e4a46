import type { IncomingMessage } from 'node:http'
import * as v from 'valibot'
import { type AdminOptions, AdminSchema } from '../admin/options.ts'
import type { Logger } from '../core/diagnostics/log.ts'
import { type EntriesOf, flag, functionOf, log, valueThat } from '../core/validation/option-schemas.ts'
import type { StudioAction } from './protocol.ts'

type AuthorizeResult = string | false | null | undefined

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
