// holdfast/id: opaque 64-bit ids that can be decoded, and their text forms.

export { type FeistelKeys, feistel } from '../../id/feistel.ts'
export { type FileCounterState, fileCounter, inspectFileCounter } from '../../id/file-counter.ts'
export { defineIdType, type IdType, type IdTypeOptions, type TypedId } from '../../id/id-type.ts'
export { bigintsAsText } from '../../id/json.ts'
export type { IdParts } from '../../id/layout.ts'
export { memoryCounter } from '../../id/memory-counter.ts'
export { type MultiplicativeKeys, multiplicative } from '../../id/multiplicative.ts'
export type { Permutation } from '../../id/permutation.ts'
export type { IdGenerator } from '../../id/permuted-ids.ts'
export type { OpenSequence, SequenceSource } from '../../id/source.ts'
export { base62, crockford32, decimal, type IdText, type ParsedId, readId } from '../../id/text.ts'
export { createIdGenerator, type IdGeneratorOptions } from '../ids.ts'
