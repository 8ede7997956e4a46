import type { ChannelCalls } from '../../core/diagnostics/channel-calls.ts'
import { channels } from '../../core/diagnostics/channels.ts'
import type { Handled } from './handle.ts'

/**
 * Runs one attempt and reports it on the tracing channel `holdfast:handle`. For a batch, `run` returns the
 * number of new messages.
 */
export function traceHandling<T extends Handled<unknown> | Promise<Handled<unknown> | number>>(
  call: ChannelCalls['holdfast:handle'],
  run: () => T,
): T {
  return channels.handle.trace(call, run, (result: Handled<unknown> | number) => {
    const handled = typeof result === 'number' ? result : Number(result.kind === 'handled')
    return { handled, duplicates: call.messages.length - handled }
  })
}
