/** Asynchronous work as component state. Leaving a screen cancels its calls. */

import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';

export interface Progress<T> {
  readonly busy: boolean;
  readonly value?: T | undefined;
  readonly error?: Error | undefined;
  /** When the value arrived, by the browser's clock. */
  readonly loadedMs?: number | undefined;
}

type Work<T> = (signal: AbortSignal) => Promise<T>;

export interface Action<T> extends Progress<T> {
  /** Does nothing while earlier work is running, so a double click has one effect. */
  readonly run: (work: Work<T>) => void;
  /** Cancels the work and discards its result. */
  readonly reset: () => void;
}

export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

function settle<T>(work: Work<T>, signal: AbortSignal, report: (end: Progress<T>) => void): void {
  void new Promise<T>((resolve) => resolve(work(signal)))
    .then(
      (value) => ({ value, loadedMs: Date.now() }),
      (error: unknown) => ({ error: asError(error) }),
    )
    .then((outcome) => {
      if (!signal.aborted) report({ busy: false, ...outcome });
    });
}

/** Work that the user starts. */
export function useAction<T = void>(): Action<T> {
  const [progress, setProgress] = useState<Progress<T>>({ busy: false });
  const running = useRef<AbortController | null>(null);
  useEffect(() => () => running.current?.abort(), []);
  const finish = (end: Progress<T>): void => {
    running.current = null;
    setProgress(end);
  };
  return {
    ...progress,
    run: (work) => {
      if (running.current) return;
      running.current = new AbortController();
      setProgress({ busy: true });
      settle(work, running.current.signal, finish);
    },
    reset: () => {
      running.current?.abort();
      finish({ busy: false });
    },
  };
}

export interface Load<T> extends Progress<T> {
  readonly reload: () => void;
}

/** Work that runs whenever its inputs change. The previous value stays until it has finished. */
export function useLoad<T>(work: Work<T>, inputs: readonly unknown[]): Load<T> {
  const [progress, setProgress] = useState<Progress<T>>({ busy: true });
  const [round, setRound] = useState(0);
  useLayoutEffect(() => {
    const controller = new AbortController();
    setProgress(({ value, loadedMs }) => ({ busy: true, value, loadedMs }));
    settle(work, controller.signal, setProgress);
    return () => controller.abort();
  }, [...inputs, round]);
  return { ...progress, reload: () => setRound((last) => last + 1) };
}

const POLL_INTERVAL_MS = 2000;

/** Repeats a load after each result or failure. Show it with `isPolled`. */
export function usePolling(load: Load<unknown>, isEnabled: boolean): void {
  useEffect(() => {
    if (!isEnabled || load.busy) return undefined;
    const timer = setTimeout(load.reload, POLL_INTERVAL_MS);
    return () => clearTimeout(timer);
  }, [isEnabled, load.busy, load.loadedMs, load.error]);
}

const DEBOUNCE_MS = 200;

/** Returns the value once it has stopped changing. */
export function useDebounced<T>(value: T): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), DEBOUNCE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}
