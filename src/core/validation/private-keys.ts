// The keys under which public objects keep their private state. They use `Symbol.for`, because the command
// line and a bundled application can have different copies of this module.
export const INTERNALS: unique symbol = Symbol.for('holdfast.internals')
export const WORK: unique symbol = Symbol.for('holdfast.work')
export const SHARDS: unique symbol = Symbol.for('holdfast.shards')
export const DEFINITIONS: unique symbol = Symbol.for('holdfast.definitions')
