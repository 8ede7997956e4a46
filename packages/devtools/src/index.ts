// The race explorer, and the marker for work that `holdfast hunt` should record. The history checkers are in
// holdfast-devtools/check.
export * from './hunt/index.ts'
export * from './race/index.ts'
