/** Attributes that spans and metrics share. @see https://opentelemetry.io/docs/specs/semconv/messaging/ */
import type * as api from '@opentelemetry/api'
import type { ChannelCalls } from '../core/channel-calls.ts'
import { isHoldfastError } from '../core/errors.ts'
import { isError, toInspectable } from '../core/thrown.ts'

export type Api = typeof api

/** Has `error` after a failure. */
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

export function errorType(ending: EndedOperation): api.Attributes {
  if (!('error' in ending)) return {}
  const error = toInspectable(ending.error)
  if (isHoldfastError(error)) return { 'error.type': error.code }
  return { 'error.type': isError(error) ? error.name : '_OTHER' }
}

/** Returns the ending of one message of the batch. */
export function endingOfSend(call: ChannelCalls['holdfast:relay'], index: number): EndedOperation {
  const result = call.result?.[index]
  return result?.kind === 'stored' ? {} : { error: result?.error ?? call.error }
}
