import type { ChannelCalls } from '../../core/diagnostics/channel-calls.ts'
import { channels } from '../../core/diagnostics/channels.ts'

/**
 * Runs one attempt and reports it on the tracing channel `holdfast:handle`. `run` returns the number of new
 * messages.
 */
export function traceHandling(
  call: ChannelCalls['holdfast:handle'],
  run: () => Promise<number>,
): Promise<number> {
  return channels.handle.trace(call, run, (handled: number) => ({
    handled,
    duplicates: call.messages.length - handled,
  }))
}
