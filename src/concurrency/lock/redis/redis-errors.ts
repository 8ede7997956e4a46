import type { Diagnoses } from '../errors.ts'

/**
 * The Redis errors that a retry cannot fix. LOADING, BUSY, CLUSTERDOWN, TRYAGAIN, MASTERDOWN, NOREPLICAS and
 * OOM are not listed, because they can be temporary.
 */
export const REDIS_DIAGNOSES: Diagnoses = [
  [/^(NOAUTH|WRONGPASS|DENIED)\b|^ERR invalid password/, 'the login was rejected', 'check user and password'],
  [
    /^NOPERM\b|ACL failure|The user executing the script/,
    'the user lacks a permission',
    'change the ACL of the user to allow scripts and their commands on all keys and channels with the prefix',
  ],
  [
    /^CROSSSLOT\b/,
    'the keys are in different slots of the cluster (CROSSSLOT)',
    'use a prefix with a hash tag, such as "{app}:"',
  ],
  [
    /^MOVED\b/,
    'another node of the cluster has the keys (MOVED)',
    'connect with Redis.Cluster, or to that node',
  ],
  // A new connection has already been tried (see redis-connection.ts).
  [/\bREADONLY\b/, 'the server is a read-only replica', 'connect to the primary'],
  [/\bMISCONF\b/, 'the server rejects writes because it cannot save (MISCONF)', 'check its disk and its log'],
  [
    /^ERR unknown command|Unknown Redis command/,
    'a command is disabled',
    'use a server that allows Lua scripts and their commands',
  ],
  [
    /subscriber mode|only \(P.*SUBSCRIBE/,
    'the client is in subscriber mode',
    'pass a client without subscriptions',
  ],
  [
    /\bWRONGTYPE\b|user_script:\d+: (attempt to|bad argument)/,
    'a key under the prefix has a value of the wrong type',
    'use a prefix that no other program uses, and stop all processes before you change it',
  ],
]
