// The race explorer, and the marker for work that `holdfast hunt` should record.
export * from './hunt/index.ts'
export * from './race/index.ts'
