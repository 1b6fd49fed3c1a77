import { addon } from './addon.js';
import { wrongType } from './arguments.js';
import { errorOf } from './failures.js';
import { LogLevel } from './generated.js';
import { warn } from './platform.js';

/** The destination of log messages: the console, or a logger such as pino's or winston's. */
export interface Logger {
  /** Something failed permanently. */
  error(message: string): unknown;
  /** Something went wrong, but the library could continue. */
  warn(message: string): unknown;
  /** Something worth knowing. */
  info(message: string): unknown;
  /** Details for finding a fault. */
  debug(message: string): unknown;
}

function sinkOf(logger: Logger): (level: number, target: string, message: string) => void {
  return (level, target, message) => {
    const line = `${target}: ${message}`;
    switch (level) {
      case LogLevel.Error:
        logger.error(line);
        break;
      case LogLevel.Warn:
        logger.warn(line);
        break;
      case LogLevel.Info:
        logger.info(line);
        break;
      default:
        logger.debug(line);
    }
  };
}

/** Reports warnings and errors until the program calls {@link setLogger}. @internal */
export function logByDefault(): void {
  addon.setDefaultLog(LogLevel.Warn, (_level, target, message) => {
    warn(`${target}: ${message}`);
  });
}

/**
 * Sends the library's log messages, up to a level, to a logger; `null` discards them. By default,
 * warnings and errors go to `process.emitWarning`, or in WebAssembly to `console.warn`.
 *
 * There is one log per process, which goes to the last thread that called this. Messages never
 * contain tokens or data, and logging does not keep the process alive.
 */
export function setLogger(logger: Logger | null, level: LogLevel = LogLevel.Info): void {
  // JavaScript callers may pass anything.
  const candidate = logger as Partial<Logger> | null | undefined;
  const methods = [candidate?.error, candidate?.warn, candidate?.info, candidate?.debug];
  if (candidate !== null && methods.some((method) => typeof method !== 'function')) {
    throw wrongType('logger', 'null or a logger with error, warn, info and debug', logger);
  }
  const failure = addon.setLog(level, logger === null ? null : sinkOf(logger));
  if (failure !== null) {
    throw errorOf(failure);
  }
}
