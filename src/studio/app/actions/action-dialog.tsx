/**
 * The dialog for an action. The operator enters the action's input if it needs any, confirms the number of
 * affected items, and watches the progress.
 */
import { useEffect, useState } from 'preact/hooks'
import type { ActionName, ActionPlan, ActionRequest, Count } from '../../../admin/model.ts'
import { hasUnsafeInteger } from '../../../core/text/large-integers.ts'
import { type ApiResult, call } from '../api.ts'
import { capitalized, formatCounted } from '../format.ts'
import { Facts } from '../parts/basics.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { FilterValue, nameOfFilter } from '../parts/filter-value.tsx'
import { ActionProgress } from './progress.tsx'
import { Remarks, Risks } from './refusals.tsx'
import { RepeatChoice, RiskChoice, type SagaChoice, StepChoice } from './saga-choices.tsx'
import { wordsOf } from './words.ts'

interface Props {
  readonly intent: Intent
  readonly database: string | undefined
  readonly onClose: () => void
}

/** An action that the operator has chosen but not yet confirmed. */
export interface Intent {
  readonly action: ActionName
  readonly filter: ActionRequest['filter']
  readonly signalName?: string | undefined
  /** The names of the saga's calls, if exactly one saga is selected. */
  readonly steps?: readonly string[] | undefined
  /** Replaces the action's own noun, such as `job` for `saga`. */
  readonly noun?: string | undefined
  /** The number of items that the page shows for the filter. Default: the number of its ids, if it has any. */
  readonly shown?: Count | undefined
  readonly onStart?: () => void
}

/** The fields of the request that the operator enters, each with its label. */
const FIELDS: Partial<Record<ActionName, Partial<Record<'text' | 'json', { name: string; label: string }>>>> =
  {
    'sagas.signal': {
      text: { name: 'name', label: 'Signal name' },
      json: { name: 'payload', label: 'Payload' },
    },
    'work.skip': { json: { name: 'result', label: 'Step result' } },
    'consumers.rename': { text: { name: 'to', label: 'New name' } },
  }

export function ActionDialog(props: Props) {
  const { action } = props.intent
  const needsValues = action in FIELDS
  const [values, setValues] = useState<object | undefined>(needsValues ? undefined : {})
  const [plan, setPlan] = useState<ActionPlan | undefined>(undefined)
  function start(confirmed: ActionPlan): void {
    setPlan(confirmed)
    props.intent.onStart?.()
  }
  return (
    <Dialog title={wordsOf(props.intent).verb} onClose={props.onClose}>
      <p class="muted">{wordsOf(props.intent).effect}</p>
      <p class="muted">In {props.database}</p>
      {!values && <ValuesForm {...props} onValues={setValues} />}
      {values && !plan && <ConfirmationStep {...props} values={values} onConfirm={start} />}
      {plan && <ActionProgress plan={plan} onClose={props.onClose} />}
    </Dialog>
  )
}

function ValuesForm({ intent, onClose, onValues }: Props & { onValues: (values: object) => void }) {
  const fields = FIELDS[intent.action] ?? {}
  const [name, setName] = useState(intent.signalName ?? '')
  const [json, setJson] = useState('')
  const [problem, setProblem] = useState('')
  function submit(event: Event): void {
    event.preventDefault()
    if (hasUnsafeInteger(json)) {
      setProblem('An integer beyond 2^53 would be rounded. Put it in double quotes.')
      return
    }
    try {
      const value = json.trim() === '' ? undefined : JSON.parse(json)
      onValues({
        ...(fields.text && { [fields.text.name]: name || undefined }),
        ...(fields.json && { [fields.json.name]: value }),
      })
    } catch {
      setProblem('This is not valid JSON. Put text in double quotes.')
    }
  }
  return (
    <form onSubmit={submit}>
      {fields.text && (
        <label>
          {fields.text.label}{' '}
          <input required value={name} onInput={(event) => setName(event.currentTarget.value)} />
        </label>
      )}
      {fields.json && (
        <label>
          {fields.json.label} (JSON, optional){' '}
          <textarea rows={4} value={json} onInput={(event) => setJson(event.currentTarget.value)} />
        </label>
      )}
      {problem && (
        <p class="notice bad" role="alert">
          {problem}
        </p>
      )}
      <footer>
        <button type="button" onClick={onClose}>
          Close
        </button>
        <button type="submit" class="primary">
          Continue
        </button>
      </footer>
    </form>
  )
}

function ConfirmationStep({
  intent,
  values,
  onClose,
  onConfirm,
}: Props & { values: object; onConfirm: (plan: ActionPlan) => void }) {
  const { action, filter, steps = [] } = intent
  const { verb, confirm = (items) => `${verb} ${items}`, noun, isRisky } = wordsOf(intent)
  const [result, setResult] = useState<ApiResult<ActionPlan> | undefined>(undefined)
  const [choice, setChoice] = useState<SagaChoice>({})
  // The names of the calls that may repeat are kept while the action is planned again, so that no checkbox
  // moves under the operator's pointer.
  const [repeats, setRepeats] = useState<readonly string[]>([])
  // So are the risks, which a plan no longer lists once they are accepted.
  const [risky, setRisky] = useState<ActionPlan['refused']>(undefined)
  useEffect(() => {
    let isCurrent = true
    setResult(undefined)
    void call<ActionPlan>({ do: 'plan' }, { action, filter, ...values, ...choice }).then((planned) => {
      if (!isCurrent) return
      setResult(planned)
      const asked = planned.failure ? undefined : repeatsOf(intent, planned.value)
      if (asked !== undefined) setRepeats(asked)
      const refused = planned.failure ? undefined : planned.value.refused
      if (!choice.acceptRisk) setRisky(refused?.risky ? refused : undefined)
    })
    return () => {
      isCurrent = false
    }
  }, [choice])
  const planned = result?.failure ? undefined : result?.value
  // If the action only needs the operator's consent, show the checkboxes instead of an error.
  const plan = repeatsOf(intent, planned) === undefined ? planned : undefined
  function chooseStep(chosen: SagaChoice): void {
    setRepeats([])
    setChoice(chosen)
  }
  return (
    <>
      <StepChoice action={action} steps={steps} choice={choice} onChange={chooseStep} />
      <RepeatChoice repeats={repeats} choice={choice} onChange={setChoice} />
      {risky && <Risks refused={risky} noun={noun} />}
      {risky && <RiskChoice choice={choice} onChange={setChoice} />}
      {!result && <p role="status">Counting…</p>}
      {result?.failure && (
        <p class="notice bad" role="alert">
          {capitalized(result.failure.message)}. Nothing was changed.
        </p>
      )}
      {plan && (plan.count.value > 0 || !plan.refused) && (
        <p role="status">
          This applies to <b>{formatCounted(plan.count, noun)}</b>. {plan.note}
        </p>
      )}
      {plan && <LeftOut intent={intent} plan={plan} />}
      {!('ids' in filter || 'all' in filter) && (
        <Facts facts={Object.fromEntries(Object.entries(filter).map(describeField))} />
      )}
      {plan && plan.sample.length > 0 && (
        <pre>
          {plan.sample.join('\n')}
          {plan.count.value > plan.sample.length && '\n…'}
        </pre>
      )}
      {plan && <Remarks plan={plan} risky={risky} noun={noun} hasStepChoice={steps.length > 0} />}
      <footer>
        <button type="button" onClick={onClose}>
          Close
        </button>
        {plan && plan.count.value > 0 && (
          <button type="button" class={isRisky ? 'danger' : 'primary'} onClick={() => onConfirm(plan)}>
            {confirm(formatCounted(plan.count, noun))}
          </button>
        )}
      </footer>
    </>
  )
}

/** Explains why the plan covers fewer items than the page shows, apart from those that it lists with a reason. */
function LeftOut({ intent, plan }: { intent: Intent; plan: ActionPlan }) {
  const { filter, shown } = intent
  const { noun, appliesTo } = wordsOf(intent)
  const covered = plan.count.value + (plan.refused?.count ?? 0)
  const selected = 'ids' in filter ? filter.ids?.length : undefined
  const missing = (selected ?? shown?.value ?? 0) - covered
  if (plan.count.isCapped || (missing <= 0 && covered > 0)) return null
  const isExact = selected !== undefined || !shown?.isCapped
  const subject = formatCounted({ value: missing, isCapped: !isExact }, noun)
  return (
    <p class="notice plain">
      {missing > 0 && `${subject} ${missing === 1 && isExact ? 'is' : 'are'} left out. `}
      {appliesTo}
    </p>
  )
}

/**
 * Returns the calls that the action may repeat, which the operator must accept first. That is possible only
 * for one item at a time.
 */
function repeatsOf({ filter }: Intent, plan: ActionPlan | undefined): readonly string[] | undefined {
  return 'ids' in filter && filter.ids?.length === 1 ? plan?.refused?.sample[0]?.repeats : undefined
}

function describeField([name, value]: [string, unknown]) {
  return [capitalized(nameOfFilter(name)), <FilterValue key={name} name={name} value={value} />] as const
}
