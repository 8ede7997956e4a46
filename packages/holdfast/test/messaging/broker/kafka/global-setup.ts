import { openRunFolder } from '../support/run-folder.ts'
import { stopSharedServers } from '../support/servers.ts'

export default function setup(): () => void {
  const folder = openRunFolder()
  return () => {
    stopSharedServers(folder.path)
    folder.remove()
  }
}
