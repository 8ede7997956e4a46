import type { CheckHistoryOptions, ModelName, Verdict } from '../../check/index.ts'

/** The file name that means "read from standard input". */
export const STANDARD_INPUT = '-'

/** The input of the child process. It must be serializable as JSON. */
export interface CheckJob extends Omit<CheckHistoryOptions, 'model' | 'expired' | 'maxConfigurations'> {
  /** The history to check: a file, or `-` for standard input. */
  readonly path: string
  readonly model: ModelName
  /** The path of a module that exports a custom model. It overrides `model`. */
  readonly modelFile?: string
  /** The child process stops searching after this time. */
  readonly timeoutMs?: number
}

export type CheckJobResult =
  | { readonly kind: 'verdict'; readonly verdict: Verdict }
  | { readonly kind: 'malformed'; readonly code: string; readonly message: string }
  | { readonly kind: 'usage'; readonly message: string }
  | { readonly kind: 'unreadable'; readonly message: string }
  | { readonly kind: 'failed'; readonly message: string }
