/**
 * Decides whether renewed certificates replace those in use, for servers and clients alike. A renewal can go wrong: a
 * file is half written, the key belongs to the old certificate, or the new certificate is valid only from tomorrow. The
 * old certificates then stay in use, since they usually have some time left.
 */

import { isDeepStrictEqual } from 'node:util';
import { getErrorMessage } from '../../lib/errors.ts';
import { findValidityProblem } from './cert-expiry.ts';
import { type Certificates, checkCertificates } from './tls.ts';

export class RenewableCertificates {
  readonly #warn: (message: string) => void;
  #current: Certificates;
  /** The last renewal that was rejected, which causes no further warning while nothing changes. */
  #rejection: { readonly renewed: Certificates | undefined; readonly problem: string } | undefined;

  /** @param initial certificates that have passed {@link checkCertificates} */
  constructor(initial: Certificates, warn: (message: string) => void) {
    this.#current = initial;
    this.#warn = warn;
  }

  /**
   * Takes up the certificates that `read` returns if they are usable at present, and otherwise warns. A certificate
   * that is not valid yet is taken up by a later call.
   *
   * @returns the certificates to use. It is the same object as before unless they have changed
   */
  renew(read: () => Certificates): Certificates {
    let renewed: Certificates | undefined;
    try {
      renewed = read();
      if (!isDeepStrictEqual(renewed, this.#current)) this.#replace(renewed);
      this.#rejection = undefined;
    } catch (error) {
      const rejection = { renewed, problem: getErrorMessage(error) };
      const isNew = !isDeepStrictEqual(rejection, this.#rejection);
      this.#rejection = rejection;
      if (isNew) this.#warn(`the previous certificate stays in use. ${rejection.problem}`);
    }
    return this.#current;
  }

  #replace(renewed: Certificates): void {
    checkCertificates(renewed);
    const isCertNew = renewed.cert !== this.#current.cert;
    const problem = isCertNew ? findValidityProblem(renewed, Date.now()) : undefined;
    if (problem !== undefined) throw new Error(`The new certificate ${problem}`);
    this.#current = renewed;
  }
}
