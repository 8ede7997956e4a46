import { useLayoutEffect, useRef } from 'preact/hooks'
import type { Parent } from './basics.tsx'

/** A modal dialog. The browser keeps the focus inside, and restores it afterwards. */
export function Dialog({ title, onClose, children }: Parent & { title: string; onClose: () => void }) {
  const ref = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => {
    const dialog = ref.current
    dialog?.showModal()
    return () => dialog?.close()
  }, [])
  return (
    <dialog ref={ref} aria-label={title} onCancel={onClose}>
      <h2>{title}</h2>
      {children}
    </dialog>
  )
}
