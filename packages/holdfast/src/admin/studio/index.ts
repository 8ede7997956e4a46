export type { ContentOrigin, Redact } from '../api/model.ts'
export type { StudioOptions } from './options.ts'
export type { StudioAction } from './protocol.ts'
export { type StudioHandler, studio } from './studio.ts'
