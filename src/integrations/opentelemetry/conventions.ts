/** Attributes that spans and metrics share. @see https://opentelemetry.io/docs/specs/semconv/messaging/ */
import type * as api from '@opentelemetry/api'
import type { ChannelCalls } from '../../core/diagnostics/channel-calls.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { isError, toInspectable } from '../../core/errors/thrown.ts'

export type Api = typeof api

/** A finished operation. The property `error` exists only if the operation failed. */
export interface EndedOperation {
  readonly error?: unknown
}

export function messaging(
  operation: 'create' | 'send' | 'process',
  topic: string,
  broker = 'holdfast',
): api.Attributes {
  return {
    'messaging.system': broker,
    'messaging.operation.name': operation,
    'messaging.operation.type': operation,
    'messaging.destination.name': topic,
  }
}

export function processing({ topic, broker, group }: ChannelCalls['holdfast:handle']): api.Attributes {
  return { ...messaging('process', topic, broker), 'messaging.consumer.group.name': group }
}

export function errorType(outcome: EndedOperation): api.Attributes {
  if (!('error' in outcome)) return {}
  const error = toInspectable(outcome.error)
  if (isHoldfastError(error)) return { 'error.type': error.code }
  return { 'error.type': isError(error) ? error.name : '_OTHER' }
}

/** Returns the outcome of sending the message at `index` in the batch. */
export function sendOutcome(call: ChannelCalls['holdfast:relay'], index: number): EndedOperation {
  const result = call.result?.[index]
  return result?.kind === 'stored' ? {} : { error: result?.error ?? call.error }
}
