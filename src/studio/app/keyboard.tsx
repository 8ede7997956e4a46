import { useLayoutEffect, useState } from 'preact/hooks'
import { Dialog } from './parts/dialog.tsx'
import { switchTheme } from './preferences.ts'
import { href } from './route.ts'
import { isUsed, SECTIONS } from './sections.ts'
import { refresh } from './use-read.ts'

const HELP = [
  ['/', 'Search'],
  ['j', 'Next row'],
  ['k', 'Previous row'],
  ['Enter', 'Open the row'],
  ['x', 'Select the row'],
  ['r', 'Refresh'],
  ['t', 'Toggle dark mode'],
  ['Esc', 'Close or leave a field'],
]

/** Handles the shortcuts, and shows the button that lists them. */
export function Keyboard() {
  const [isOpen, setOpen] = useState(false)
  const sections = SECTIONS.filter(({ view }) => isUsed(view)).map(({ key, title }) => [`g ${key}`, title])
  useLayoutEffect(() => listen(() => setOpen(true)), [])
  return (
    <>
      <button
        type="button"
        class="quiet wide-only"
        aria-label="Keyboard shortcuts"
        onClick={() => setOpen(true)}
      >
        ?
      </button>
      {isOpen && (
        <Dialog title="Keyboard shortcuts" onClose={() => setOpen(false)}>
          <ul class="shortcuts">
            {[...HELP, ...sections].map(([keys, effect]) => (
              <li key={keys}>
                {effect} <kbd>{keys}</kbd>
              </li>
            ))}
          </ul>
          <footer>
            <button type="button" onClick={() => setOpen(false)}>
              Close
            </button>
          </footer>
        </Dialog>
      )}
    </>
  )
}

function listen(showHelp: () => void): () => void {
  const shortcuts: Record<string, () => void> = {
    '?': showHelp,
    '/': focusSearch,
    j: () => moveFocus(1),
    k: () => moveFocus(-1),
    x: () => document.activeElement?.closest('tr')?.querySelector('input')?.click(),
    r: refresh,
    t: switchTheme,
  }
  let previous = ''
  function onKey(event: KeyboardEvent): void {
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector('dialog[open]')) return
    const target = event.target as HTMLElement
    if (target.matches('input:not([type=checkbox]), select, textarea')) {
      if (event.key === 'Escape') target.blur()
      return
    }
    const section = previous === 'g' && SECTIONS.find(({ key }) => key === event.key)
    const run = section ? () => location.assign(href(section.view)) : shortcuts[event.key]
    previous = event.key
    if (run === undefined) return
    event.preventDefault()
    run()
  }
  addEventListener('keydown', onKey)
  return () => removeEventListener('keydown', onKey)
}

function focusSearch(): void {
  const input = document.querySelector<HTMLInputElement>('.top input')
  input?.focus()
  input?.select()
}

function moveFocus(step: number): void {
  const targets = [...document.querySelectorAll('tbody tr')].flatMap(
    (row) => row.querySelector<HTMLElement>('a, button:enabled, summary') ?? [],
  )
  const index = targets.findIndex((target) => target.closest('tr')?.contains(document.activeElement))
  targets[Math.max(0, index + step)]?.focus()
}
