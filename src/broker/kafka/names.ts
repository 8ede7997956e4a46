import { createHash } from 'node:crypto'

/**
 * Returns the name of a topic on the server. Kafka allows letters, digits, `.`, `-` and `_`, and refuses two
 * names that differ only in `.` and `_`. A name with `_`, `--` or a forbidden character therefore ends in
 * `--` and a hash.
 *
 * Never change the encoding: servers store topics under these names.
 */
export function topicName(prefix: string, topic: string): string {
  if (/^[A-Za-z0-9.-]+$/.test(topic) && !topic.includes('--')) return `${prefix}.${topic}`
  const hash = createHash('sha256').update(topic).digest('hex').slice(0, 16)
  return `${prefix}.${topic.replace(/[^\w.-]/g, '_').slice(0, 180)}--${hash}`
}

/** Returns the name of the topic that stores the groups' start positions. It never equals a `topicName`. */
export function startPositionsTopic(prefix: string): string {
  return `${prefix}.group--starts`
}
