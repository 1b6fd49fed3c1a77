import { keyOf } from './arguments.js';
import type { AppendKey } from './error-base.js';
import type { StreamId } from './ids.js';
import { checkObject } from './options.js';
import type {
  AppendOptions,
  AppendResult,
  Data,
  NewEvent,
  StreamAppend,
  TransactOptions,
  TransactResult,
  WriteOptions,
} from './types.js';

function withKey<Options extends WriteOptions<StreamId | string>>(
  options: Options,
  key: AppendKey,
): Options {
  // A missing key would turn the retry into a new append.
  keyOf(key);
  checkObject(options, 'options', ['timeoutMs', 'signal']);
  // Inherited options, such as the getters of a class, count too.
  return new Proxy(
    { ...options },
    { get: (_, name): unknown => (name === 'key' ? key : Reflect.get(options, name)) },
  );
}

/** Older methods of {@link Client}, which forward to the current ones. */
export abstract class CompatibilityMethods {
  /** See {@link Client.appendResult}. */
  abstract appendResult(
    stream: StreamId | string,
    events: Iterable<Data | NewEvent> & object,
    options?: AppendOptions<StreamId | string>,
  ): Promise<AppendResult>;

  /** See {@link Client.transact}. */
  abstract transact(
    appends: readonly StreamAppend<StreamId | string>[],
    options?: TransactOptions<StreamId | string>,
  ): Promise<TransactResult>;

  /** The same as {@link Client.appendResult} with the `key` option. */
  async appendWithKey(
    key: AppendKey,
    stream: StreamId | string,
    events: Iterable<Data | NewEvent> & object,
    options: AppendOptions<StreamId | string> = {},
  ): Promise<AppendResult> {
    return await this.appendResult(stream, events, withKey(options, key));
  }

  /** The same as {@link Client.transact} with the `key` option. */
  async transactWithKey(
    key: AppendKey,
    appends: readonly StreamAppend<StreamId | string>[],
    options: TransactOptions<StreamId | string> = {},
  ): Promise<TransactResult> {
    return await this.transact(appends, withKey(options, key));
  }
}
