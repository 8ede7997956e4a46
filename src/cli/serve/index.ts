// The code that `holdfast serve` loads when it runs. One dynamic import splits the bundle into fewer chunks than several.
export { startServing, stopServing } from '../../serve/start-serving.ts'
export { host as serveHost } from './host.ts'
export { readServeConfig } from './read-config.ts'
