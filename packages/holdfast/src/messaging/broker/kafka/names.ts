import { createHash } from 'node:crypto'

/**
 * Returns the name of a topic on the server. Kafka allows only letters, digits, `.`, `-` and `_`. It also
 * treats names such as `a.b` and `a_b` as conflicting. If the topic contains `_`, `--` or a forbidden
 * character, this function therefore appends `--` and a hash to keep the name unique.
 *
 * Never change the encoding: servers store topics under these names.
 */
export function kafkaTopicName(prefix: string, topic: string): string {
  if (/^[A-Za-z0-9.-]+$/.test(topic) && !topic.includes('--')) return `${prefix}.${topic}`
  const hash = createHash('sha256').update(topic).digest('hex').slice(0, 16)
  return `${prefix}.${topic.replace(/[^\w.-]/g, '_').slice(0, 180)}--${hash}`
}

/** This name cannot conflict with an application's topic, because `kafkaTopicName` never returns it. */
export function startPositionsTopic(prefix: string): string {
  return `${prefix}.group--starts`
}
