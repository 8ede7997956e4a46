export interface ReferenceCase {
  readonly name: string
  readonly expected: 'valid' | 'invalid'
  /** Returns our verdict. An `unknown` includes its reason. */
  actual(): string
}

export interface ReferenceSet {
  readonly name: string
  /** The folder of the data set, relative to the folder of all sets. */
  readonly folder: string
  cases(): Iterable<ReferenceCase>
}
