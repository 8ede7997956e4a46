/** Formats a duration in a readable unit, such as "250 ms", "1.5 s" or "3 h". */
export function printAge(ms: number): string {
  const sign = ms < 0 ? '-' : ''
  const n = Math.abs(ms)
  if (n < 1_000) return `${sign}${Math.round(n)} ms`
  if (n < 120_000) return `${sign}${(n / 1_000).toFixed(n < 10_000 ? 1 : 0)} s`
  if (n < 7_200_000) return `${sign}${Math.round(n / 60_000)} min`
  if (n < 172_800_000) return `${sign}${Math.round(n / 3_600_000)} h`
  return `${sign}${Math.round(n / 86_400_000)} d`
}
