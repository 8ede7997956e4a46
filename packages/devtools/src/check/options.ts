/** Schemas of the options that several checks share. */

import { count, functionOf, valueThat } from 'holdfast/internal'
import * as v from 'valibot'

export const expiredOption = v.optional(functionOf<() => boolean>())
export const configurationsMaxOption = v.optional(count(1, Number.MAX_SAFE_INTEGER))
export const totalOption = v.optional(valueThat<number>('a number', Number.isFinite))
