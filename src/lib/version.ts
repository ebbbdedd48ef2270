/** The version of this package, for programs that cannot read package.json. A test checks that the two agree. */
export const VERSION = '0.3.0';

/** The etcd version that is reported to clients, which use it to choose features. */
export const ETCD_VERSION = '3.5.21';
