/** The live example: appends to a stream, follows it, queries its past and verifies it. */

import { Client, DataClass, KimberliteError, loadModule } from '@kimberlite/wasm';
import type { StreamEvent, StreamId } from '@kimberlite/wasm';
// The bundle holds the module, because a page that is opened from a folder cannot fetch it.
import moduleBytes from 'kimberlite-module';
import { element } from './element.js';

const STREAM = 'site_visits';
const SHOWN_EVENTS = 8;
const CONNECT_TIMEOUT_MS = 5000;
const WATCH_MS = 2000;
const OUTAGES = new Set<string>(['TIMEOUT', 'CONNECTION_FAILED', 'CLUSTER_UNAVAILABLE']);
const COUNTS = `SELECT data ->> '$.reason' AS reason, COUNT(*) AS visits FROM ${STREAM}
  GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT ${SHOWN_EVENTS}`;

const typed = (name: string): string => element(`[name=${name}]`, HTMLInputElement).value.trim();
const state = element('#state', HTMLElement);
const controls = element('#session', HTMLFieldSetElement);
const slider = element('#moment', HTMLInputElement);

/** Shows lines of a label and a text in a list. */
function show(list: string, lines: [string, string][]): void {
  const items = lines.map(([label, text]) => {
    const item = document.createElement('li');
    item.appendChild(document.createElement('b')).textContent = label;
    item.append(text);
    return item;
  });
  element(list, HTMLElement).replaceChildren(...items);
}

/** Shows what failed, with a link to the error's page. */
function report(error: unknown): void {
  if (!(error instanceof KimberliteError)) {
    state.textContent = String(error);
    return;
  }
  const link = document.createElement('a');
  link.href = `errors/${error.code}.html`;
  link.textContent = error.code;
  state.replaceChildren(link, `: ${error.detail}`);
}

/** A connection, with the newest events that it has seen. */
class Session {
  #events: StreamEvent[] = [];
  #queries = 0;

  constructor(
    readonly client: Client,
    readonly stream: StreamId,
  ) {}

  async follow(): Promise<void> {
    const { nextOffset } = await this.client.streamInfo(this.stream);
    this.#events = [];
    const fromOffset = Math.max(0, nextOffset - SHOWN_EVENTS);
    await using subscription = await this.client.subscribe(this.stream, { fromOffset });
    for (;;) {
      const lines = this.#events.map((event): [string, string] => [
        `${event.offset}`,
        event.data.toString(),
      ]);
      show('#events', lines.reverse());
      slider.max = `${Math.max(0, this.#events.length - 1)}`;
      slider.value = slider.max;
      await this.count();
      this.#events = [...this.#events, ...(await subscription.nextEvents())].slice(-SHOWN_EVENTS);
    }
  }

  /** Queries the stream as it was when the event at the slider was appended. */
  async count(): Promise<void> {
    const event = this.#events[slider.valueAsNumber];
    const query = ++this.#queries;
    const rows = event
      ? await this.client.queryAt<{ reason: string; visits: number }>(COUNTS, [], {
          timestampNs: event.timestampNs,
        })
      : [];
    // The slider has moved on meanwhile.
    if (query !== this.#queries) return;
    element('#shown', HTMLElement).textContent = event ? `event ${event.offset}` : 'now';
    show(
      '#counts',
      rows.map(({ reason, visits }) => [`${visits}`, reason]),
    );
  }

  async append(): Promise<void> {
    const event = JSON.stringify({ reason: typed('reason') });
    state.textContent = `Appended at offset ${await this.client.append(this.stream, [event])}.`;
  }

  async verify(): Promise<void> {
    const { valid, count, head } = await this.client.verifyLocally(this.stream);
    const hash = head.toString('hex').slice(0, 16);
    state.textContent = `The chain of ${count} events is ${valid ? 'valid' : 'broken'}: ${hash}…`;
  }
}

let session: Session | undefined;

async function connect(): Promise<void> {
  const previous = session;
  session = undefined;
  controls.disabled = true;
  state.textContent = 'Connecting…';
  await previous?.client.disconnect();
  await loadModule(moduleBytes);
  const client = await Client.connect({
    addresses: [typed('address')],
    tenantId: 1,
    authToken: typed('token'),
    timeoutMs: CONNECT_TIMEOUT_MS,
  });
  try {
    session = new Session(client, await client.createStream(STREAM, DataClass.NonPHI));
  } catch (error) {
    await client.disconnect();
    throw error;
  }
  const own = session;
  controls.disabled = false;
  state.textContent = `Connected to ${typed('address')}.`;
  void watch(own, state.textContent);
  keepFollowing(own).catch((error: unknown) => {
    // A new connection ends the subscription of the old one.
    if (session === own) report(error);
  });
}

/** Restarts following if an outage fails one of its calls. `watch` reports the outage. */
async function keepFollowing(own: Session): Promise<void> {
  while (session === own) {
    await own.follow().catch((error: unknown) => {
      if (!(error instanceof KimberliteError && OUTAGES.has(error.code))) throw error;
    });
    await new Promise((resolve) => setTimeout(resolve, WATCH_MS));
  }
}

/** Says when the server goes and returns, which the subscription waits out in silence. */
async function watch(own: Session, connected: string): Promise<void> {
  let answered = true;
  while (session === own) {
    const answers = await own.client.streamInfo(own.stream, { timeoutMs: CONNECT_TIMEOUT_MS }).then(
      () => true,
      () => false,
    );
    if (session === own && answers !== answered) {
      state.textContent = answers ? connected : 'The server does not answer. Trying again…';
    }
    answered = answers;
    await new Promise((resolve) => setTimeout(resolve, WATCH_MS));
  }
}

function on(selector: string, type: string, act: () => Promise<void> | undefined): void {
  element(selector, HTMLElement).addEventListener(type, (event) => {
    event.preventDefault();
    act()?.catch(report);
  });
}

on('#connect', 'submit', () => {
  const button = element('#connect button', HTMLButtonElement);
  button.disabled = true;
  return connect().finally(() => (button.disabled = false));
});
on('#append', 'submit', () => session?.append());
on('#verify', 'click', () => session?.verify());
on('#moment', 'input', () => session?.count());
