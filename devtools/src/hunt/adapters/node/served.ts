/**
 * The code that the hunt loads into a server that was started with --serve. Unlike a test process, the server does not
 * have to be paused, because the search sends its requests to the server's own port.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Adapter } from './adapter.ts'
import { acceptControls } from './controls.ts'
import { watchOutside } from './outside-services.ts'
import { type Arrival, handleWith, watchServers } from './servers.ts'

export function watchServer(adapter: Adapter): void {
  const isCopy = adapter.settings.role === 'copy'
  const inRequest = new AsyncLocalStorage<Arrival['response']>()
  let isSearching = false
  watchServers((arrival) => {
    isSearching = isCopy
    handleWith(inRequest, arrival.response, arrival)
  })
  watchOutside(adapter, (target) => {
    if (isSearching || inRequest.getStore()) adapter.channel.notify('outside', target)
    return isSearching
  })
  if (isCopy) acceptControls(adapter, () => inRequest.getStore()?.writableEnded === false)
}
