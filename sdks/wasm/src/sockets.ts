/** The WebSockets through which the module reaches servers. @internal */

import { later } from './clock.js';

/** Receives the events of sockets. @internal */
export interface SocketListener {
  connected(socket: number): void;
  received(socket: number, bytes: Uint8Array): void;
  disconnected(socket: number, why: string): void;
}

/** The module has decided on TLS, and writes `tls://` before every address that uses it. */
function urlOf(address: string): string {
  const [, secure] = /^tls:\/\/(.*)/.exec(address) ?? [];
  return secure === undefined ? `ws://${address.replace(/^tcp:\/\//, '')}` : `wss://${secure}`;
}

/**
 * Converts a WebSocket URL to an address for the module, and keeps its path by origin. Anything else
 * is left for the module to validate. @internal
 */
export function withoutPath(address: string, paths: Map<string, string>): string {
  if (!/^wss?:\/\/[^@?#,]*$/.test(address)) {
    return address;
  }
  const { origin, protocol, hostname, port, pathname } = new URL(address);
  if ((paths.get(origin) ?? pathname) !== pathname) {
    throw new TypeError('each needs its own host or port');
  }
  paths.set(origin, pathname);
  const isSecure = protocol === 'wss:';
  return isSecure ? `tls://${hostname}:${port || 443}` : `tcp://${hostname}:${port || 80}`;
}

/** The maximum number of unsent bytes in a socket: more at once would block the page. */
const UNSENT_BYTES = 1 << 20;
/** How often to check whether a socket has sent enough, because there is no event for that. */
const LOOK_AGAIN_MS = 4;

/**
 * Whether the page is hidden: its timers are then delayed by a second or a minute, and large messages
 * do not block anything visible.
 */
function isHidden(): boolean {
  return typeof document !== 'undefined' && document.visibilityState === 'hidden';
}

/** A socket, with messages that have not been passed to it yet. */
interface Open {
  readonly socket: WebSocket;
  readonly waiting: Uint8Array<ArrayBuffer>[];
}

/** Sockets, by the numbers that the module assigns. @internal */
export class Sockets {
  readonly #open = new Map<number, Open>();
  readonly #listener: SocketListener;
  /** The paths under which proxies forward to servers, by origin. */
  paths = new Map<string, string>();

  constructor(listener: SocketListener) {
    this.#listener = listener;
  }

  dial(socket: number, address: string): void {
    let url = urlOf(address);
    // Browsers do not report why a handshake failed.
    let advice = url.startsWith('wss:') ? '; if the server has no TLS, write tcp://host:port' : '';
    const gone = (why: string): void => {
      if (this.#forget(socket)) {
        this.#listener.disconnected(socket, `${url}: ${why}${advice}`);
      }
    };
    try {
      url += this.paths.get(new URL(url).origin) ?? '';
      const made = new WebSocket(url);
      this.#open.set(socket, { socket: made, waiting: [] });
      made.binaryType = 'arraybuffer';
      made.onopen = () => {
        advice = '';
        this.#listener.connected(socket);
      };
      made.onmessage = ({ data }: MessageEvent<ArrayBuffer | string>) => {
        if (typeof data !== 'string') {
          this.#listener.received(socket, new Uint8Array(data));
        } else {
          made.close();
          gone('received a text message: this is not a Kimberlite server');
        }
      };
      made.onclose = ({ code, reason }) => {
        gone(`the WebSocket was closed, code ${code}${reason === '' ? '' : `: ${reason}`}`);
      };
      made.onerror = () => {
        // Browsers then close it with a more specific reason. Other runtimes may not report
        // anything else.
        later(0, () => {
          gone('the WebSocket could not be opened');
        });
      };
    } catch (error) {
      // This happens, for example, in a page loaded through https, which can only use wss. It is
      // reported later, because the module is running now.
      later(0, () => {
        this.#listener.disconnected(socket, `${url}: ${String(error)}`);
      });
    }
  }

  send(socket: number, message: Uint8Array<ArrayBuffer>): void {
    const open = this.#open.get(socket);
    if (open?.waiting.push(message) === 1) {
      this.#pass(open);
    }
  }

  /** Passes as much to a socket as it can take, and checks again later if some messages remain. */
  #pass(open: Open): void {
    const { socket, waiting } = open;
    let passed = 0;
    for (const message of waiting) {
      if (socket.bufferedAmount > UNSENT_BYTES && !isHidden()) {
        later(LOOK_AGAIN_MS, () => {
          this.#pass(open);
        });
        break;
      }
      socket.send(message);
      passed += 1;
    }
    waiting.splice(0, passed);
  }

  close(socket: number): void {
    const open = this.#open.get(socket);
    if (this.#forget(socket)) {
      open?.socket.close();
    }
  }

  closeAll(): void {
    for (const socket of [...this.#open.keys()]) {
      this.close(socket);
    }
  }

  /** Removes a socket; returns false if it was already removed. */
  #forget(socket: number): boolean {
    const open = this.#open.get(socket);
    if (open !== undefined) {
      const made = open.socket;
      made.onopen = made.onmessage = made.onclose = made.onerror = null;
      // A closed socket accepts messages but never sends them, so waiting for that would never end.
      open.waiting.splice(0);
    }
    return this.#open.delete(socket);
  }
}
