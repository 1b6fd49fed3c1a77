/** Declares a test. If it exceeds the time limit, the process prints its name and exits. */
export function test(name: string, body: () => Promise<void> | void): void;

/** Polls until the condition holds. The test's time limit is the deadline. */
export function until(condition: () => Promise<boolean> | boolean): Promise<void>;
