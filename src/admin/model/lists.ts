/** A row count. If `isCapped` is true, the real number may be higher, and the studio shows "10,000+". */
export interface Count {
  readonly value: number
  readonly isCapped: boolean
}

/** `exact` selects the items whose id or key equals a text. `partial` selects all items that contain it. */
export type TextMatch = 'exact' | 'partial'

export interface TextFilter {
  /**
   * How `search` is compared. Default: `exact` if the text is the id or the key of any item, even of one that the other
   * fields exclude, and otherwise `partial`. So `order-46` selects `order-460` only if there is no `order-46`. Pass
   * `exact` in a script, whose item may be gone when it runs.
   */
  readonly match?: TextMatch
}

export interface Paging {
  /** The `next` value of the previous page. Default: the first page. */
  readonly after?: string
  /** The page size. Default 50, at most 200. */
  readonly limit?: number
}

export interface Page<Item> {
  readonly items: readonly Item[]
  /** Null on the last page. A page of a search can be empty, and still have a next one. */
  readonly next: string | null
  /**
   * The number of matches on all pages together. Until a search has reached its last page, this counts only
   * the matches so far, and `isCapped` is true.
   */
  readonly total: Count
  /** A notice for the operator if only some rows were searched, otherwise null. */
  readonly note: string | null
  /** How the filter's `search` was compared. Pass it to an action, so that it applies to the same items. */
  readonly match?: TextMatch
  readonly nowMs: number
}

export interface Groups<Group> {
  readonly groups: readonly Group[]
  /** True if some groups were omitted. */
  readonly hasMore: boolean
  readonly total: Count
}
