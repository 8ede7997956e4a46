import { useEffect } from 'preact/hooks'
import type { Page } from '../../../admin/model.ts'
import { amount, formatCounted } from '../format.ts'
import { currentRoute, hrefWith } from '../route.ts'

/** Maps the link of a page to that of the page before it, because a cursor only leads forward. */
const previousPages = new Map<string, string>()

export function Pager({ page: { items, total, next, note }, noun }: { page: Page<unknown>; noun: string }) {
  const { after, match, search: text } = currentRoute().params
  const search = match === 'exact' ? undefined : text
  // Once the operator has moved past the first page of a search, skip pages without matches automatically.
  const isSearching = Boolean(search && after && next && items.length === 0)
  useEffect(() => {
    if (isSearching) location.replace(hrefWith({ after: next ?? undefined }))
  }, [isSearching, next])
  if (items.length === 0 && !after && !next && !note) return null
  return (
    <footer class="pager">
      <p>
        {amount(items.length)} of {formatCounted(total, noun)}.{' '}
        {total.isCapped && !search && 'The count is capped to limit the database load.'} {note}
      </p>
      <PageLinks
        next={next}
        nextLabel={search && total.isCapped ? 'Continue the search' : undefined}
        isSkipped={isSearching}
      />
    </footer>
  )
}

interface LinkProps {
  /** The cursor of the next page. */
  readonly next: string | null | undefined
  readonly nextLabel?: string | undefined
  /** True if going back must not stop at this page. */
  readonly isSkipped?: boolean
}

export function PageLinks({ next, nextLabel = 'Next page', isSkipped }: LinkProps) {
  const { after } = currentRoute().params
  const current = hrefWith({ after })
  const previous = previousPages.get(current)
  const beforeNext = isSkipped ? previous : current
  if (next && beforeNext) previousPages.set(hrefWith({ after: next }), beforeNext)
  return (
    <>
      {after && (
        <a class="button" href={hrefWith({})}>
          First page
        </a>
      )}
      {previous && (
        <a class="button" href={previous}>
          Previous page
        </a>
      )}
      {next && (
        <a class="button" href={hrefWith({ after: next })}>
          {nextLabel}
        </a>
      )}
    </>
  )
}
