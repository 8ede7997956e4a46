// With `node --require`, this file makes a machine look as if PostgreSQL were not installed on it.
const fs = require('node:fs')

const { existsSync } = fs
fs.existsSync = (path) => !String(path).endsWith('initdb') && existsSync(path)
require('node:module').syncBuiltinESMExports()
