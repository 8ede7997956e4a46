import { SESSION_HEADER } from '../protocol.ts'
import { loadPreference, savePreference } from './preferences.ts'

export interface ApiFailure {
  /** 0 if the server did not reply. */
  readonly status: number
  readonly message: string
}

export type ApiResult<T> = { readonly value: T; readonly failure?: never } | { readonly failure: ApiFailure }

const TIMEOUT_MS = { GET: 15_000, POST: 120_000 }

/** The name of the shard that the URL selects. Null means the default, which is the first store. */
export const selectedStore = (): string | null => new URLSearchParams(location.search).get('store')

/** Sends a request to the page's own URL: a POST if there is a body, otherwise a GET. Never rejects. */
export async function call<T>(
  query: Record<string, string>,
  body?: object,
  secret = loadPreference('session'),
): Promise<ApiResult<T>> {
  const method = body === undefined ? 'GET' : 'POST'
  const store = selectedStore()
  const search = new URLSearchParams({ ...(store !== null && { store }), ...query })
  try {
    const response = await fetch(`${location.origin}${location.pathname}?${search}`, {
      method,
      headers: {
        ...(body && { 'content-type': 'application/json' }),
        ...(secret && { [SESSION_HEADER]: secret }),
      },
      body: body === undefined ? null : JSON.stringify(body),
      redirect: 'manual',
      signal: AbortSignal.timeout(TIMEOUT_MS[method]),
    })
    if (response.type === 'opaqueredirect')
      return { failure: { status: 401, message: 'your login has expired' } }
    if (response.ok) return { value: await response.json() }
    const { status } = response
    const { message = `the server replied with status ${status}` } = await response.json().catch(() => ({}))
    return { failure: { status, message: String(message) } }
  } catch {
    return { failure: { status: 0, message: 'the server is not responding' } }
  }
}

export function isDenied(failure: ApiFailure | undefined): boolean {
  return failure?.status === 401 || failure?.status === 403
}

/** Exchanges the one-time token for a session, if the page was opened with a URL from `holdfast studio`. */
export async function signIn(): Promise<void> {
  const token = /^#token=([\w-]+)/.exec(location.hash)?.[1]
  if (token === undefined) return
  history.replaceState(null, '', '#/overview')
  const result = await call<string>({ do: 'login' }, {}, token)
  if (!result.failure) savePreference('session', result.value)
}
