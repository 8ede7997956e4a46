/** One worker of the ledger test. It runs the commands on its input, and confirms each with its id. */
import { createInterface } from 'node:readline'
import { failpoints } from '../../../../src/api/testing/index.ts'
import { openService } from './service.ts'

/** Without a version, `deploy` only stops the worker. */
export type Command = { readonly deploy: number | null } | { readonly dieAfterPublishing: true }

const addresses = JSON.parse(process.argv[2] as string)
let service: ReturnType<typeof openService> | undefined
for await (const line of createInterface({ input: process.stdin })) {
  const command: Command & { id: number } = JSON.parse(line)
  if ('deploy' in command) {
    await service?.close()
    service = command.deploy === null ? undefined : openService(addresses)
    await service?.start(Number(command.deploy))
  } else failpoints.arm('outbox.relay.published', () => void process.kill(process.pid, 'SIGKILL'))
  console.log(command.id)
}
process.exit()
