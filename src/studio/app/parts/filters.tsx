import { useLayoutEffect, useState } from 'preact/hooks'
import { TEXT_LENGTH_MAX } from '../../../admin/model/text.ts'
import type { TextMatch } from '../../../admin/model.ts'
import { currentRoute, href, hrefWith, type Params } from '../route.ts'
import { Icon, type Parent } from './basics.tsx'
import { FilterValue, nameOfFilter } from './filter-value.tsx'

export const AGES = { 300000: '5 minutes', 3600000: '1 hour', 86400000: '1 day', 604800000: '7 days' }

interface SearchProps {
  readonly label: string
  readonly value: string | undefined
  readonly hrefFor?: (text: string) => string
}

export function SearchBox({
  label,
  value = '',
  hrefFor = (search) => hrefWith({ search, match: undefined }),
}: SearchProps) {
  const [draft, setDraft] = useState(value)
  useLayoutEffect(() => setDraft(value), [value])
  function submit(event: Event): void {
    event.preventDefault()
    location.assign(hrefFor(draft.trim()))
  }
  return (
    <form class="search" onSubmit={submit}>
      <Icon path="M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.5 10.5 14 14" />
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        maxLength={TEXT_LENGTH_MAX}
        value={draft}
        onInput={(event) => setDraft(event.currentTarget.value)}
      />
      {draft.trim() !== value && <kbd>Enter</kbd>}
    </form>
  )
}

/**
 * Says how the filter's text was compared, and offers the other way. An exact match is kept in the URL, because the
 * list would otherwise turn to similar keys once an action has removed the one that the operator meant.
 */
export function MatchNotice({ match }: { match: TextMatch | undefined }) {
  const { search, match: chosen, after } = currentRoute().params
  useLayoutEffect(() => {
    if (search && match === 'exact' && !chosen) location.replace(hrefWith({ match, after }))
  }, [search, match, chosen])
  if (!search || match === undefined) return null
  return (
    <p class="note match">
      {match === 'exact' ? (
        <>
          Showing only the id or key “{search}”.{' '}
          <a href={hrefWith({ match: 'partial' })}>Show all that contain it</a>
        </>
      ) : (
        <>
          Showing all that contain “{search}”.{' '}
          {chosen && <a href={hrefWith({ match: 'exact' })}>Show only this id or key</a>}
        </>
      )}
    </p>
  )
}

/** Links to the items of a list that have exactly this key. The current list keeps its other filters. */
export function KeyLink({
  view,
  name,
  params,
  children,
}: Parent & { view: string; name: string; params?: Params }) {
  const route = currentRoute()
  const isShown = !route.params.id && (route.view === view || (route.view === 'kind' && view === 'work'))
  const target = isShown
    ? hrefWith({ key: name, search: undefined, match: undefined })
    : href(view, { ...params, key: name })
  return (
    <a href={target} title="Show only this key">
      {children ?? name}
    </a>
  )
}

/** A drop-down list that sets the URL parameter `name`. */
export function FilterChoice({
  name,
  label,
  options,
}: {
  name: string
  label: string
  options: Record<string, string>
}) {
  const value = currentRoute().params[name] ?? ''
  const entries = Object.entries(value ? { ...options, [value]: options[value] ?? value } : options)
  return (
    <select
      aria-label={label}
      class={value && 'set'}
      value={value}
      onChange={(event) => location.assign(hrefWith({ [name]: event.currentTarget.value }))}
    >
      <option value="">{label}: any</option>
      {entries.map(([option, text]) => (
        <option key={option} value={option}>
          {label}: {text}
        </option>
      ))}
    </select>
  )
}

/** Shows the active filters that have no input field. Clicking a filter removes it. */
export function Chips({ names }: { names: readonly string[] }) {
  const { params } = currentRoute()
  return (
    <>
      {names
        .filter((name) => params[name])
        .map((name) => (
          <a key={name} class="chip" title="Remove this filter" href={hrefWith({ [name]: undefined })}>
            <span>
              {nameOfFilter(name)}: <FilterValue name={name} value={params[name]} />
            </span>{' '}
            ×
          </a>
        ))}
    </>
  )
}
