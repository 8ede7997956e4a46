const inHalfAYear = new Date(Date.now() + 183 * 24 * 3_600_000)

/** A yearly schedule whose last and next ticks are months away, whatever today's date is. */
export const DISTANT_CRON = `0 0 1 ${inHalfAYear.getUTCMonth() + 1} *`
