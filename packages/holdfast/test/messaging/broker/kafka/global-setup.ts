import { openRunFolder } from '#support/run-folder'
import { stopSharedServers } from '#support/servers'

export default function setup(): () => void {
  const folder = openRunFolder()
  return () => {
    stopSharedServers(folder.path)
    folder.remove()
  }
}
