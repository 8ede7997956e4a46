// biome-ignore lint/suspicious/noExplicitAny: the same code drives many libraries, some of which are not installed
export type Foreign = any
