import { useLayoutEffect, useState } from 'preact/hooks'
import { TEXT_LENGTH_MAX } from '../../../admin/model/text.ts'
import { currentRoute, hrefWith } from '../route.ts'
import { Icon } from './basics.tsx'
import { FilterValue, nameOfFilter } from './filter-value.tsx'

export const AGES = { 300000: '5 minutes', 3600000: '1 hour', 86400000: '1 day', 604800000: '7 days' }

interface SearchProps {
  readonly label: string
  readonly value: string | undefined
  readonly hrefFor?: (text: string) => string
}

export function SearchBox({ label, value = '', hrefFor = (search) => hrefWith({ search }) }: SearchProps) {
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
