/** A background process of the application. Its argument is the `Deployment`. */
import { openApplication } from './application.ts'

const { bank, stores, close } = openApplication(JSON.parse(process.argv[2] as string))
await stores.worker().start()
await bank.worker((await stores.all()).map(({ branch }) => branch.both.recovery)).start()
process.once('SIGTERM', () => close().then(() => process.exit()))
console.log(JSON.stringify({ isStarted: true }))
