import type { Mechanism } from './holdfast/without.ts'
import type { SagaMechanism } from './saga/without.ts'

/** Selects an implementation of the services, and optionally a mechanism to disable. */
export type Version =
  | { readonly name: 'naive' }
  | { readonly name: 'holdfast'; readonly without: Mechanism | undefined }
  | { readonly name: 'saga'; readonly without: SagaMechanism | undefined }
