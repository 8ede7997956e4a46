/** A checksum has 40 bits, so SQLite can add up eight million digests without an overflow. */
export const SUM_MASK = 2n ** 40n - 1n
/** Shifting a key hash right by this many bits leaves its first three hex digits. */
export const LEAF_SHIFT = 36
