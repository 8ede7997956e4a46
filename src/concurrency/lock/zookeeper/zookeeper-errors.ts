import type { Diagnoses } from '../errors.ts'

export const ZOOKEEPER_DIAGNOSES: Diagnoses = [
  [/\bAUTH_FAILED\b/, 'the login was rejected', 'check the arguments of addAuthInfo'],
  [
    /\bNO_AUTH\b/,
    'the client lacks a permission',
    'check its login, and allow create, read and delete in the ACL of the root',
  ],
  [/\bINVALID_ACL\b/, 'the server rejects nodes with an open ACL', 'allow such nodes, or use another engine'],
  [
    /\bNO_CHILDREN_FOR_EPHEMERALS\b/,
    'the root is an ephemeral node',
    'use a root that no other program uses, and stop all processes before you change it',
  ],
  [/\bBAD_ARGUMENTS\b/, 'the root is not a valid path', 'use a root such as /holdfast/locks'],
  [/^the chroot /, 'the path in the connection string does not exist', 'create that node'],
]
