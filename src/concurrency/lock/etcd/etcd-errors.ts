import type { Diagnoses } from '../errors.ts'

export const FOREIGN_VALUE = 'a key under the prefix does not contain a valid lock entry'

/**
 * The etcd errors that a retry cannot fix. "invalid auth token" is not listed, because the driver logs in
 * again after that error.
 */
export const ETCD_DIAGNOSES: Diagnoses = [
  [/authentication failed|user name is empty/, 'the login was rejected', 'check user and password'],
  [
    /authentication is not enabled/,
    'the server does not use logins',
    'remove user and password from the client',
  ],
  [
    /permission denied/,
    'the user lacks a permission',
    'grant the readwrite permission for the key prefix to the role of the user',
  ],
  [
    /database space exceeded/,
    'its database is full',
    'compact and defragment it, then run "etcdctl alarm disarm"',
  ],
  [
    new RegExp(FOREIGN_VALUE),
    FOREIGN_VALUE,
    'use a prefix that no other program uses, and stop all processes before you change it',
  ],
]
