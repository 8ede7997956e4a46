import { useEffect, useState } from 'preact/hooks'
import type { StudioReads } from '../protocol.ts'
import { type ApiFailure, call, isDenied } from './api.ts'
import { setStoreTime } from './format.ts'

/** The state of a polled read. After a failure, `value` keeps the last successful result. */
export interface Read<T> {
  readonly value?: T
  readonly readAtMs?: number
  readonly failure?: ApiFailure
}

type ReadValue<Name extends keyof StudioReads> = Awaited<ReturnType<StudioReads[Name]>>

const POLL_MS = 3_000
/** Searches are polled less often, because they read many rows. */
export const SEARCH_POLL_MS = 15_000

/** Returns how often a list with this filter is read. An exact match uses an index, like a list without a search. */
export function pollIntervalOf({
  search,
  match,
}: {
  readonly search?: string | undefined
  readonly match?: string | undefined
}): number {
  return search && match !== 'exact' ? SEARCH_POLL_MS : POLL_MS
}

const REFRESH = 'holdfast:refresh'

/** Repeats all reads of the page immediately. */
export function refresh(): void {
  document.dispatchEvent(new Event(REFRESH))
}

/** Polls a read while the tab is visible. Without a name, it reads nothing. */
export function useRead<Name extends keyof StudioReads>(
  name: Name | undefined,
  input?: Parameters<StudioReads[Name]>[0],
  pollIntervalMs = POLL_MS,
  store?: string,
): Read<ReadValue<Name>> {
  const query = {
    read: name ?? '',
    ...(store && { store }),
    ...(input !== undefined && { input: JSON.stringify(input) }),
  }
  const key = JSON.stringify(query)
  const [state, setState] = useState<Read<ReadValue<Name>> & { key?: string }>({})

  useEffect(() => {
    if (name === undefined) return
    const mounted = new AbortController()
    let timer: number | undefined
    let latest = 0
    async function poll(): Promise<void> {
      clearTimeout(timer)
      if (document.hidden || mounted.signal.aborted) return
      const number = ++latest
      const result = await call<ReadValue<Name>>(query)
      if (number !== latest || mounted.signal.aborted) return
      timer = setTimeout(poll, result.failure ? POLL_MS : pollIntervalMs)
      if (result.failure) {
        const { failure } = result
        setState((last) => ({ ...(last.key === key && !isDenied(failure) && last), key, failure }))
        return
      }
      if (!store && result.value !== null && 'nowMs' in result.value) setStoreTime(result.value.nowMs)
      setState({ key, value: result.value, readAtMs: Date.now() })
    }
    for (const event of [REFRESH, 'visibilitychange'])
      document.addEventListener(event, poll, { signal: mounted.signal })
    poll()
    return () => mounted.abort()
  }, [key, pollIntervalMs])

  return state.key === key ? state : {}
}
