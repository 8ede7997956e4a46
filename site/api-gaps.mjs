/** Checks that the public doc comments are complete. scripts/check-docs.mjs compiles their examples. */
import { ReflectionKind } from 'typedoc'

export const OPTIONS = /^(?!ForwardOptions)\w*(Options|Settings|RetryPolicy|(Feistel|Multiplicative)Keys)$/

/** The objects that `holdfast(db)` leads to. Their methods need the same comments as exported functions. */
const FRONT_DOOR =
  /^(Holdfast|Topic|TopicConsumer|JobDefinition|JobHandle|SagaDefinition|SagaHandle|SagaContext|Worker|Locks)$/

/** Returns one line for each function without a summary or an example, and each option without a default. */
export function gapsOf(project) {
  return project.children
    .flatMap((module) => module.children ?? [])
    .flatMap((one) => {
      if (one.kindOf(ReflectionKind.Function)) return gapsOfFunction(one)
      const members = one.children ?? []
      if (FRONT_DOOR.test(one.name))
        return members.filter((member) => member.kindOf(ReflectionKind.Method)).flatMap(gapsOfFunction)
      return OPTIONS.test(one.name) ? members.flatMap(gapsOfOption) : []
    })
}

const commentsOf = (one) => [one, ...(one.signatures ?? [])].flatMap(({ comment }) => comment ?? [])

function gapsOfFunction(one) {
  const comments = commentsOf(one)
  const name = one.getFriendlyFullName()
  if (!comments.some(({ summary }) => summary.length > 0)) return [`${name} has no summary`]
  return comments.some((comment) => comment.getTag('@example')) ? [] : [`${name} has no @example`]
}

function gapsOfOption(one) {
  const text = commentsOf(one).flatMap(({ summary }) => summary.map((part) => part.text))
  const name = one.getFriendlyFullName()
  if (text.length === 0) return [`${name} has no summary`]
  const hasDefault = /\bdefault|\bwithout\b/i.test(text.join(''))
  return one.flags.isOptional && !hasDefault ? [`${name} does not state its default`] : []
}
