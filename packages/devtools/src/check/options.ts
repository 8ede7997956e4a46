/** Schemas of the options that several checks share. */

import { count, functionOf, valueThat } from 'holdfast/internal'
import * as v from 'valibot'
import type { Model } from './linearizability/model.ts'

export const expiredOption = v.optional(functionOf<() => boolean>())
export const configurationsMaxOption = v.optional(count(1, Number.MAX_SAFE_INTEGER))
export const totalOption = v.optional(valueThat<number>('a number', Number.isFinite))

export function modelOption<Name extends string>(names: readonly Name[]) {
  return valueThat<Name | Model>(
    `one of ${names.join(', ')}, or a model of your own`,
    (value) => names.includes(value as Name) || typeof (value as Model | null)?.step === 'function',
  )
}
