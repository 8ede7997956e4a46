import { createContext } from 'preact'
import { useContext, useLayoutEffect, useState } from 'preact/hooks'
import type { ActionName } from '../../../admin/model.ts'
import type { Parent } from '../parts/basics.tsx'
import { ActionDialog, type Intent } from './action-dialog.tsx'
import { ACTION_WORDS, wordsOf } from './words.ts'

const ActionsContext = createContext({ allowed: [] as readonly ActionName[], begin: (_: Intent): void => {} })

/** Renders the action dialog at the top level, so that it stays open if the affected row disappears. */
export function Actions({
  allowed,
  database,
  children,
}: Parent & { allowed: readonly ActionName[]; database: string | undefined }) {
  const [intent, begin] = useState<Intent | undefined>(undefined)
  // The browser's Back button works while a dialog is open, and the action belongs to the page that was left.
  useLayoutEffect(() => {
    const close = () => begin(undefined)
    addEventListener('hashchange', close)
    return () => removeEventListener('hashchange', close)
  }, [])
  return (
    <ActionsContext.Provider value={{ allowed, begin }}>
      {children}
      {intent && <ActionDialog intent={intent} database={database} onClose={() => begin(undefined)} />}
    </ActionsContext.Provider>
  )
}

export function ActionButton({ isPrimary, children, ...intent }: Intent & Parent & { isPrimary?: boolean }) {
  const { allowed, begin } = useContext(ActionsContext)
  const { verb, effect } = wordsOf(intent)
  const isAllowed = allowed.includes(intent.action)
  return (
    <button
      type="button"
      class={isPrimary ? 'primary' : undefined}
      disabled={!isAllowed}
      title={isAllowed ? effect : 'You do not have permission for this action.'}
      onClick={() => begin(intent)}
    >
      {children ?? verb}
    </button>
  )
}

/** Lists the actions for one item, each with a description of its effect. */
export function Remedies({
  actions,
  id,
  signalName,
  steps,
  noun,
  isSettled = false,
}: {
  actions: readonly ActionName[]
  id: string
  signalName?: string | undefined
  steps?: readonly string[]
  noun?: string
  /** True if the item needs no action, so that none is recommended. */
  isSettled?: boolean
}) {
  return (
    <ul class="remedies">
      {actions.map((action) => (
        <li key={action}>
          <ActionButton
            action={action}
            filter={{ ids: [id] }}
            signalName={signalName}
            steps={steps}
            noun={noun}
            isPrimary={
              action === 'sagas.signal'
                ? signalName !== undefined
                : !isSettled && !ACTION_WORDS[action].isRisky
            }
          />
          {wordsOf({ action, noun }).effect}
        </li>
      ))}
    </ul>
  )
}
