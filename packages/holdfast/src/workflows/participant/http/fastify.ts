import { checkArguments, isText } from '../../../core/validation/arguments.ts'
import type { Participant } from '../participant.ts'
import {
  answerError,
  answerStep,
  BODY_LIMIT_BYTES,
  checkHttpStep,
  type HttpStep,
  invalidBody,
  type StepAnswer,
} from './answer-step.ts'

/** The members of a Fastify request that Holdfast uses. */
interface FastifyRequestLike {
  readonly method: string
  readonly headers: Readonly<Record<string, string | string[] | undefined>>
  readonly body: unknown
}

/** The members of a Fastify reply that Holdfast uses. */
interface FastifyReplyLike {
  // biome-ignore lint/suspicious/noExplicitAny: each of Fastify's types depends on the route
  code(status: number): any
  // biome-ignore lint/suspicious/noExplicitAny: see above
  headers(values: any): any
  // biome-ignore lint/suspicious/noExplicitAny: see above
  send(body: any): any
}

interface FastifyStepRoute {
  readonly method: 'POST'
  readonly url: string
  readonly bodyLimit: number
  handler(request: FastifyRequestLike, reply: FastifyReplyLike): Promise<void>
  errorHandler(error: unknown, request: unknown, reply: FastifyReplyLike): void
}

/**
 * Returns a Fastify route: `app.route(fastifyStep(payments, '/charge', { do: … }))`. If Fastify cannot parse
 * the body, the route responds with STEP_INVALID.
 * @throws CONFIG_INVALID
 */
export function fastifyStep<Input>(
  participant: Participant,
  url: string,
  step: HttpStep<Input>,
): FastifyStepRoute {
  checkArguments('fastifyStep', isText('url', url))
  checkHttpStep(participant, step)
  return {
    method: 'POST',
    url,
    bodyLimit: step.maxPayloadBytes ?? BODY_LIMIT_BYTES,
    async handler(request, reply) {
      const answer = await answerStep(participant, step, {
        method: request.method,
        header: (name) => {
          const value = request.headers[name]
          return Array.isArray(value) ? value[0] : value
        },
        body: { json: request.body ?? null },
      })
      await send(reply, answer)
    },
    errorHandler(error, _request, reply) {
      void send(reply, answerError(invalidBody(error), step.log))
    },
  }
}

function send(reply: FastifyReplyLike, { status, headers, body }: StepAnswer): unknown {
  reply.code(status)
  reply.headers(headers)
  return reply.send(body)
}
