import { versionedShop } from './versioned-shop.ts'

const { hf, worker } = versionedShop(process.argv[2] as string, Number(process.argv[3]))
process.once('SIGTERM', () => void worker.stop({ drainTimeoutMs: 20 }).then(() => hf.close()))
await worker.start()
process.stdout.write('{}\n')
