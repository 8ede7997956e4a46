/** @module-tag slow */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { AclOperations, AclPermissionTypes, ResourcePatternTypes, ResourceTypes } from '@platformatic/kafka'
import { createAclsV3 } from '@platformatic/kafka/apis'
import { expect, it } from 'vitest'
import type { KafkaServerOptions } from '#support/kafka'
import { freePorts } from '#support/ports'
import { runFolder } from '#support/servers'
import { until } from '#support/wait'
import { messages } from '../../../contracts/broker/messages.ts'
import { publishAll } from '../../../contracts/broker/publish.ts'
import { readAll } from '../../../contracts/broker/read.ts'
import { asOperator, describeKafka, open } from './cluster.ts'

type Rule = Parameters<typeof createAclsV3.createRequest>[0][number]

const [port] = await freePorts(1)
const file = (name: string) => join(runFolder(), `${name}.pem`)

const change: KafkaServerOptions['change'] = ({ listeners }) => {
  const request = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=kafka -addext subjectAltName=IP:127.0.0.1'
  execFileSync('openssl', [...request.split(' '), '-keyout', file('key'), '-out', file('ca')], {
    stdio: 'pipe',
  })
  writeFileSync(file('both'), `${readFileSync(file('key'))}${readFileSync(file('ca'))}`)
  return {
    listeners: `${listeners},SASL_SSL://127.0.0.1:${port}`,
    'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL',
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.location': file('both'),
    'sasl.enabled.mechanisms': 'PLAIN',
    'listener.name.sasl_ssl.plain.sasl.jaas.config':
      'org.apache.kafka.common.security.plain.PlainLoginModule required user_orders="secret";',
    'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    'super.users': 'User:ANONYMOUS',
  }
}

function login(password: string, tls: object = { ca: readFileSync(file('ca')) }) {
  return open(`kafka://127.0.0.1:${port}`, {
    prefix: 'holdfast',
    connection: { tls, sasl: { mechanism: 'PLAIN', username: 'orders', password } },
  })
}

await describeKafka('TLS, SASL and ACLs', { change }, ({ url }) => {
  it('reports missing ACLs, and works after the documented ACLs are granted', async () => {
    const allow = (resourceType: Rule['resourceType'], ...operations: Rule['operation'][]) => {
      const rule = {
        resourceType,
        resourceName: 'holdfast.',
        resourcePatternType: ResourcePatternTypes.PREFIXED,
        principal: 'User:orders',
        host: '*',
        permissionType: AclPermissionTypes.ALLOW,
      }
      return asOperator(url, (c) =>
        createAclsV3.api.async(
          c,
          operations.map((operation) => ({ ...rule, operation })),
        ),
      )
    }
    await allow(ResourceTypes.GROUP, AclOperations.READ)
    const broker = login('secret')
    await expect(broker.declare({ topic: 't' })).rejects.toThrow('the ACLs of this user')
    await expect(readAll(broker, 't', 'g')).rejects.toMatchObject({ code: 'DESTINATION_UNAVAILABLE' })
    await allow(ResourceTypes.TOPIC, AclOperations.READ, AclOperations.WRITE, AclOperations.CREATE)
    const reader = await until(() => readAll(broker, 't', 'g'), { what: 'the ACLs to apply' })
    const batch = messages('t', 3, 1)
    await publishAll(broker, batch)
    await reader.untilAll(batch)
  })

  it('reports a wrong password and an untrusted certificate', async () => {
    await expect(login('wrong').declare({ topic: 't' })).rejects.toThrow('SASL authentication failed')
    await expect(login('secret', {}).declare({ topic: 't' })).rejects.toThrow('self-signed certificate')
  })
})
