/**
 * Returns the exact sum as a decimal string, without floating-point rounding. For example, 0.1 + 0.2 is 0.3,
 * and 2^53 + 1 differs from 2^53.
 */
export function exactSum(numbers: readonly (number | bigint)[]): string {
  let sum = 0
  for (const number of numbers) {
    sum += Number(number)
    if (typeof number === 'bigint' || !Number.isInteger(number) || !Number.isSafeInteger(sum)) {
      return sumOfDecimals(numbers)
    }
  }
  return `${sum}`
}

function sumOfDecimals(numbers: readonly (number | bigint)[]): string {
  let [units, scale] = [0n, 0] // the sum is units / 10^scale
  for (const number of numbers) {
    const decimal = decimalOf(number)
    const common = Math.max(scale, decimal.scale)
    units = units * 10n ** BigInt(common - scale) + decimal.units * 10n ** BigInt(common - decimal.scale)
    scale = common
  }
  const digits = `${units < 0n ? -units : units}`.padStart(scale + 1, '0')
  const whole = digits.slice(0, digits.length - scale)
  const fraction = digits.slice(digits.length - scale).replace(/0+$/, '')
  return `${units < 0n ? '-' : ''}${whole}${fraction === '' ? '' : `.${fraction}`}`
}

/** Splits a number such as 1.25 into `{ units: 125n, scale: 2 }`. Exact up to 15 significant digits. */
function decimalOf(number: number | bigint): { units: bigint; scale: number } {
  const [mantissa, exponent] = String(number).split('e') as [string, string?]
  const [whole, fraction = ''] = mantissa.split('.') as [string, string?]
  const [units, scale] = [BigInt(whole + fraction), fraction.length - Number(exponent ?? 0)]
  return scale < 0 ? { units: units * 10n ** BigInt(-scale), scale: 0 } : { units, scale }
}
