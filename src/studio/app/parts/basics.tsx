import type { ComponentChildren } from 'preact'
import { isOwnFrame } from '../../../admin/model/content.ts'
import type { Content, ErrorView } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { ageOf, formatCounted, indented } from '../format.ts'
import { currentRoute, href } from '../route.ts'
import { titleOf } from '../sections.ts'

export type Tone = 'plain' | 'good' | 'busy' | 'warn' | 'bad'

export interface Parent {
  readonly children?: ComponentChildren
}

export function Icon({ path }: { path: string }) {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={path} />
    </svg>
  )
}

export function Badge({ tone = 'plain', children }: Parent & { tone?: Tone }) {
  return <span class={`badge ${tone}`}>{children}</span>
}

export function Heading({ title, children }: Parent & { title: string }) {
  return (
    <header class="heading">
      <h1>{title}</h1>
      <p>{children}</p>
    </header>
  )
}

/** Links from the page of one item back to its list. */
export function Breadcrumb({ children }: Parent) {
  const { view } = currentRoute()
  return (
    <p class="breadcrumb">
      <a href={href(view)}>{titleOf(view)}</a> / <code>{children}</code>
    </p>
  )
}

export function Headline({
  tone,
  state,
  reason,
  children,
}: Parent & { tone: Tone; state: string; reason: string }) {
  return (
    <header class="headline">
      <Badge tone={tone}>{state}</Badge>
      <h1>{reason}</h1>
      {children}
    </header>
  )
}

export function Panel({
  title,
  hint,
  tools,
  children,
}: Parent & { title: string; hint?: string; tools?: ComponentChildren }) {
  return (
    <section class="panel" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {hint && <p>{hint}</p>}
        {tools && <div class="tools">{tools}</div>}
      </header>
      {children}
    </section>
  )
}

/** Shows a list of labelled values. Omits values that are null. */
export function Facts({ facts }: { facts: Record<string, ComponentChildren> }) {
  return (
    <dl class="facts">
      {Object.entries(facts).map(
        ([name, value]) =>
          value !== null && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  )
}

export function Time({ atMs }: { atMs: number }) {
  const ageMs = ageOf(atMs)
  const text = ageMs > 0 ? `${printAge(ageMs)} ago` : `in ${printAge(-ageMs)}`
  return <time title={new Date(atMs).toString()}>{Math.abs(ageMs) < 2_000 ? 'now' : text}</time>
}

export function Payload({ content: { text, withheld } }: { content: Content }) {
  if (text !== null) return <pre>{indented(text)}</pre>
  return <p class="note">{withheld === 'too-large' ? 'Too large to show.' : 'Hidden by your application.'}</p>
}

/** Shows a chain of causes with their stack frames, innermost first. */
export function Causes({ error: { causes } }: { error: ErrorView }) {
  return (
    <Panel title="Error" hint="Innermost cause first">
      {causes.map(({ name, code, message, frames }, index) => {
        const own = frames.filter(isOwnFrame)
        const title = `${index === 0 ? '' : 'wrapped in '}${name}${code === null ? '' : ` (${code})`}`
        return (
          <div key={`${index} ${name}`} class="cause">
            <pre>
              {[
                `${title}: ${message ?? 'hidden by your application'}`,
                ...toLines(frames.filter((frame) => !isOwnFrame(frame))),
              ].join('\n')}
            </pre>
            {own.length > 0 && (
              <details>
                <summary>{formatCounted(own.length, 'frame')} of Holdfast and Node</summary>
                <pre>{toLines(frames).join('\n')}</pre>
              </details>
            )}
          </div>
        )
      })}
    </Panel>
  )
}

function toLines(frames: readonly string[]): string[] {
  return frames.map((frame) => `    at ${frame}`)
}
