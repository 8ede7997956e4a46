import { openRunFolder } from '../../../../../../test/support/run-folder.ts'
import { stopSharedServers } from '../../../../../../test/support/servers.ts'

export default function setup(): () => void {
  const folder = openRunFolder()
  return () => {
    stopSharedServers(folder.path)
    folder.remove()
  }
}
