import type { Participant } from '../participant.ts'
import {
  answerError,
  answerStep,
  BODY_LIMIT_BYTES,
  checkHttpStep,
  type HttpStep,
  type StepRequest,
} from './answer-step.ts'
import { invalidCall } from './wire.ts'

/** The members of an Express request that Holdfast uses. */
interface ExpressRequestLike extends AsyncIterable<unknown> {
  readonly method?: string | undefined
  readonly headers: Readonly<Record<string, string | string[] | undefined>>
  /** Set if a body parser has already run. */
  readonly body?: unknown
}

/** The members of an Express response that Holdfast uses. Node's ServerResponse has them too. */
interface ExpressResponseLike {
  // biome-ignore lint/suspicious/noExplicitAny: must match all of Node's overloads
  writeHead(status: number, headers: any): unknown
  // biome-ignore lint/suspicious/noExplicitAny: must match all of Node's overloads
  end(body: any): unknown
}

/**
 * Returns a handler for Express or `node:http`: `app.post('/charge', expressStep(payments, { do: … }))`.
 * If `express.json()` has not parsed the body, the handler reads the body itself.
 * @throws CONFIG_INVALID
 */
export function expressStep<Input>(
  participant: Participant,
  step: HttpStep<Input>,
): (request: ExpressRequestLike, response: ExpressResponseLike) => Promise<void> {
  checkHttpStep(participant, step)
  return async (request, response) => {
    const answer = await readBody(request, step.maxPayloadBytes ?? BODY_LIMIT_BYTES).then(
      (body) =>
        answerStep(participant, step, {
          method: request.method ?? '',
          header: (name) => first(request.headers[name]),
          body,
        }),
      (error: unknown) => answerError(error, step.log),
    )
    response.writeHead(answer.status, answer.headers)
    response.end(answer.body)
  }
}

function first(value: string | string[] | undefined): string | undefined {
  return Array.isArray(value) ? value[0] : value
}

async function readBody(request: ExpressRequestLike, maxPayloadBytes: number): Promise<StepRequest['body']> {
  if (request.body !== undefined) return { json: request.body }
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of request) {
    const data = typeof chunk === 'string' ? Buffer.from(chunk) : (chunk as Uint8Array)
    bytes += data.byteLength
    if (bytes > maxPayloadBytes)
      throw invalidCall(`the body has more than ${maxPayloadBytes} bytes`, { status: 413 })
    chunks.push(data)
  }
  return { text: Buffer.concat(chunks).toString('utf8') }
}
