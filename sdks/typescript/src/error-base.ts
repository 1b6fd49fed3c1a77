import { ErrorReason } from './generated-reasons.js';
import type { StreamId } from './ids.js';

/**
 * Identifies an append or transaction whose outcome is unknown. Pass it as the `key` option of the
 * retry. It can be stored as JSON.
 */
export interface AppendKey {
  /** The id of the producer. */
  readonly producerId: number | bigint;
  /** The producer's number for this append. */
  readonly sequence: number | bigint;
}

/** The details of an error, besides its text. */
export interface ErrorFacts {
  /**
   * Depending on the error, the actual next offset, the byte offset in the statement, or the limit;
   * otherwise 0.
   */
  value?: number | bigint;
  /** Whether a new call may succeed later, without the risk of doing anything twice. */
  retryable?: boolean;
  /** How long to wait before trying again, in milliseconds, if the error is retryable. */
  retryAfterMs?: number;
  /** If an append was sent and its outcome is unknown, the key for a safe retry. */
  appendKey?: AppendKey;
  /** The stream of an `OFFSET_MISMATCH` or `EVENT_ID_CONFLICT`. */
  streamId?: StreamId;
  /** The cause, where the error has several. */
  reason?: ErrorReason | undefined;
  /** The reason of the signal that cancelled the call. */
  cause?: unknown;
}

/** The properties of a kind of error. */
export interface ErrorKind {
  /** The class's name. */
  readonly name: string;
  /** The error's name, the same in every language. */
  readonly code: string;
  /** The error's number, the same in every language. */
  readonly number: number;
  /** What the error means. */
  readonly meaning: string;
  /** Whether a new call may succeed later. */
  readonly retryable: boolean;
  /** The address of the error's page. */
  readonly helpUrl?: string;
}

/**
 * An error that Kimberlite reports. Each kind of error has its own subclass. `instanceof` also
 * works across copies of the package; across worker threads, use `code`.
 */
export class KimberliteError extends Error {
  /** The error's name, such as `STREAM_NOT_FOUND`, the same in every language. */
  readonly code: string;
  /** The error's number, the same in every language. */
  readonly number: number;
  /**
   * Which field or limit was wrong, and how. It never contains a token, event data or a parameter's
   * value.
   */
  readonly detail: string;
  /** Whether a new call may succeed later, without the risk of doing anything twice. */
  readonly retryable: boolean;
  /** How long to wait before trying again, in milliseconds, if the error is retryable. */
  readonly retryAfterMs: number;
  /**
   * Depending on the error, the actual next offset, the byte offset in the statement, or the limit;
   * otherwise 0.
   */
  readonly value: number | bigint;
  /** If an append was sent and its outcome is unknown, the key for a safe retry. */
  readonly appendKey: AppendKey | undefined;
  /** The stream of an `OFFSET_MISMATCH` or `EVENT_ID_CONFLICT`. */
  readonly streamId: StreamId | undefined;
  /** The cause, where the error has several. Use it instead of matching the detail. */
  readonly reason: ErrorReason;
  /** The address of the page with the error's causes and remedies. */
  readonly helpUrl: string;

  /** Created by the library; in tests, create one of the subclasses. */
  constructor(kind: ErrorKind, detail: string, facts: ErrorFacts) {
    const text = `${kind.code} (${kind.number}): ${kind.meaning}`;
    const options = facts.cause === undefined ? {} : { cause: facts.cause };
    super(detail === '' ? text : `${text} ${detail}`, options);
    this.name = kind.name;
    this.code = kind.code;
    this.number = kind.number;
    this.detail = detail;
    this.retryable = facts.retryable ?? kind.retryable;
    this.retryAfterMs = facts.retryAfterMs ?? 0;
    this.value = facts.value ?? 0;
    this.appendKey = facts.appendKey;
    this.streamId = facts.streamId;
    this.reason = facts.reason ?? ErrorReason.Unspecified;
    this.helpUrl = kind.helpUrl ?? '';
  }
}
