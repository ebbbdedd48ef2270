/** The version of this package, for programs that cannot read package.json. test/package.test.ts compares both. */
export const VERSION = '0.1.0';

/** The etcd version reported to clients: they choose features by it. */
export const ETCD_VERSION = '3.5.21';
