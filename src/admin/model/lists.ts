/** A row count. If `isCapped` is true, the real number may be higher, and the studio shows "10,000+". */
export interface Count {
  readonly value: number
  readonly isCapped: boolean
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
  readonly nowMs: number
}

export interface Groups<Group> {
  readonly groups: readonly Group[]
  /** True if some groups were omitted. */
  readonly hasMore: boolean
  readonly total: Count
}
