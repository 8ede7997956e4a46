import type { ComponentChildren } from 'preact'
import { capitalized } from '../format.ts'
import { currentRoute, href } from '../route.ts'
import { type Read, refresh } from '../use-read.ts'
import type { Parent } from './basics.tsx'

export function Empty({ title, children }: Parent & { title: string }) {
  return (
    <div class="empty">
      <b>{title}</b>
      {children && <p>{children}</p>}
    </div>
  )
}

interface LoadedProps<T> {
  readonly read: Read<T | null>
  /** Shown if the result is null. */
  readonly absent?: ComponentChildren
  readonly children: (value: T) => ComponentChildren
}

/** Renders the result of `useRead`, a loading placeholder, or an error notice. */
export function Loaded<T>({
  read: { value, failure, readAtMs = 0 },
  absent = <NotInstalled />,
  children,
}: LoadedProps<T>) {
  if (value === undefined && !failure)
    return (
      <div class="loading" role="status" aria-label="Loading">
        <i />
        <i />
        <i />
      </div>
    )
  if (failure?.status === 400) return <InvalidAddress problem={failure.message} />
  const isStale = value !== undefined
  return (
    <>
      {failure && (
        <div class={`notice ${isStale ? 'warn' : 'bad'}`} role="alert">
          <p>
            <b>
              {isStale
                ? `Not updated since ${new Date(readAtMs).toLocaleTimeString()}.`
                : 'Could not load this.'}
            </b>{' '}
            {capitalized(failure.message)}.
          </p>
          <button type="button" onClick={refresh}>
            Reload
          </button>
        </div>
      )}
      {value === null ? absent : value !== undefined && children(value)}
    </>
  )
}

/** The server has rejected a parameter of the URL, so reloading would not help. */
function InvalidAddress({ problem }: { problem: string }) {
  const { view } = currentRoute()
  return (
    <div class="notice bad" role="alert">
      <p title={problem}>The search text or a filter is too long or invalid.</p>
      <a href={href(view === 'search' || view === 'kind' ? 'overview' : view)}>Clear the filters</a>
    </div>
  )
}

export function NotInstalled() {
  return (
    <Empty title="Not used in this store">
      The tables do not exist. <code>holdfast migrate</code> creates them.
    </Empty>
  )
}
