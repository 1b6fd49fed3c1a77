/** Shares the public classes of both packages with their other copies. @internal */

import { Batch } from './batch.js';
import { Client } from './client.js';
import { shareClass } from './copies.js';
import { Cursor } from './cursor.js';
import { KimberliteError } from './error-base.js';
import { StreamEvent } from './events.js';
import { ERROR_CLASSES } from './generated-abi.js';
import { Page } from './page.js';
import { NamedReader, Subscription } from './subscriptions.js';

const classes = {
  Batch,
  Client,
  Cursor,
  KimberliteError,
  NamedReader,
  Page,
  StreamEvent,
  Subscription,
};
for (const [name, type] of Object.entries(classes)) {
  shareClass(type, name);
}
for (const [number, type] of ERROR_CLASSES) {
  shareClass(type, `error${number}`);
}
