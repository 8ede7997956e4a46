/**
 * The number of partitions in every outbox, which is also the maximum number of active relays. It is not an
 * option, so that processes cannot disagree about it. Never change it, because each stored message has a
 * partition number.
 */
export const OUTBOX_PARTITIONS = 16

/** A table function that returns the number of each partition. */
export const ALL_PARTITIONS = {
  postgres: `generate_series(0, ${OUTBOX_PARTITIONS - 1})`,
  sqlite: `json_each('[${Array.from({ length: OUTBOX_PARTITIONS }, (_, i) => i)}]')`,
}
