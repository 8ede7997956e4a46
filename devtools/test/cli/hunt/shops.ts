/**
 * Helpers for a sample shop that is implemented on several stacks. Each version has four races, or none with FIXED=1.
 */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { project } from './project.ts'

type Shop = Awaited<ReturnType<typeof project>>

export async function shop(): Promise<Shop> {
  const user = await project('devtools/test/cli/hunt/shops')
  await user.rows(readFileSync(user.folder.file('schema.sql'), 'utf8'))
  return user
}

export const QUICK = ['hunt', '--json', '--no-remedies']

/** Expects hunt to find the shop's four races, and none with FIXED=1. Returns the races. */
export async function expectFourRaces(
  { run, rows }: Shop,
  args: readonly string[],
  env = {},
): Promise<HuntFinding[]> {
  const broken = await run([...QUICK, ...args], env)
  expect(broken.code, broken.all).toBe(1)
  const races: HuntFinding[] = JSON.parse(broken.out).races
  const routes = races.map(({ pair }) => /[A-Z]?[a-z]+/.exec(pair[0])?.[0].toLowerCase())
  expect(routes.sort(), broken.all).toEqual(['reserve', 'signup', 'transfer', 'withdraw'])
  const repaired = await run([...QUICK, '--fresh', ...args], { ...env, FIXED: '1' })
  expect(repaired.code, repaired.all).toBe(0)
  expect(await rows('select balance from account')).toEqual([{ balance: 100 }])
  return races
}

/** A payment service that counts its calls. */
export async function paymentStub() {
  const stub = { calls: 0, host: '' }
  const server = createServer((_, response) => response.end(String(++stub.calls))).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  stub.host = `127.0.0.1:${(server.address() as AddressInfo).port}`
  return stub
}
