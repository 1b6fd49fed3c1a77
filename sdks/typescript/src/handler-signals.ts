/** The errors with which a worker's handler, or its `onError`, classifies a failure. */

import { shareClass } from './copies.js';

/**
 * Reports an outage: the event is retried, and the failure does not count toward `maxAttempts`.
 * The group stores the type of its `cause`, if it has one: `new RetryLater('offline', { cause })`.
 */
export class RetryLater extends Error {
  /** The name of the class. */
  override name = 'RetryLater';
}

/**
 * Reports that no retry can succeed, so the event is parked at once. The group stores the type of
 * its `cause`, if it has one: `new ParkEvent('unknown currency', { cause })`.
 */
export class ParkEvent extends Error {
  /** The name of the class. */
  override name = 'ParkEvent';
}

shareClass(RetryLater, 'RetryLater');
shareClass(ParkEvent, 'ParkEvent');
