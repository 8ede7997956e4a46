/** The choices that an operator has when retrying or skipping in one saga, and the consent to a risk. Each change plans the action again. */
import type { ActionName } from '../../../admin/model.ts'

export interface SagaChoice {
  readonly from?: string
  readonly step?: string
  readonly acceptRepeats?: readonly string[]
  readonly acceptRisk?: boolean
}

interface Props {
  readonly choice: SagaChoice
  readonly onChange: (choice: SagaChoice) => void
}

const STEP_FIELDS: Partial<Record<ActionName, { name: 'from' | 'step'; label: string }>> = {
  'work.retry': { name: 'from', label: 'First step to rerun' },
  'work.skip': { name: 'step', label: 'Step to skip, or to correct' },
}

export function StepChoice({
  action,
  steps,
  choice,
  onChange,
}: Props & { action: ActionName; steps: readonly string[] }) {
  const field = STEP_FIELDS[action]
  if (field === undefined || steps.length === 0) return null
  return (
    <label>
      {field.label}{' '}
      <select
        value={choice[field.name] ?? ''}
        onChange={({ currentTarget: { value } }) => onChange(value === '' ? {} : { [field.name]: value })}
      >
        <option value="">The failed call</option>
        {steps.map((step) => (
          <option key={step}>{step}</option>
        ))}
      </select>
    </label>
  )
}

export function RiskChoice({ choice, onChange }: Props) {
  const { acceptRisk = false } = choice
  return (
    <label class="choice">
      <input
        type="checkbox"
        checked={acceptRisk}
        onChange={() => onChange({ ...choice, acceptRisk: !acceptRisk })}
      />{' '}
      I accept the risk
    </label>
  )
}

export function RepeatChoice({ repeats, choice, onChange }: Props & { repeats: readonly string[] }) {
  if (repeats.length === 0) return null
  const { acceptRepeats: accepted = [] } = choice
  const toggle = (step: string): void =>
    onChange({
      ...choice,
      acceptRepeats: accepted.includes(step)
        ? accepted.filter((other) => other !== step)
        : [...accepted, step],
    })
  return (
    <>
      <p class="notice warn">To continue, check the effect of each of these calls, and accept it:</p>
      {repeats.map((step) => (
        <label key={step} class="choice">
          <input type="checkbox" checked={accepted.includes(step)} onChange={() => toggle(step)} /> I have
          checked “{step}”
        </label>
      ))}
    </>
  )
}
