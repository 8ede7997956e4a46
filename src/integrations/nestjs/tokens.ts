/** Injects the result of `holdfast(db)`: `constructor(@Inject(HOLDFAST) private readonly hf: Hf)`. */
export const HOLDFAST: unique symbol = Symbol.for('holdfast.nestjs.hf')

/** Injects the module's `Worker`, for `drain` and `advance` in tests. Use it after `app.init()`. */
export const HOLDFAST_WORKER: unique symbol = Symbol.for('holdfast.nestjs.worker')
