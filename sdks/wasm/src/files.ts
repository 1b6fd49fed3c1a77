/**
 * Reads files in Node, which cannot fetch them. It is shipped as a file of its own, because
 * minifying would remove the comments that bundlers read. @internal
 */

/** @internal */
export async function readFile(url: URL): Promise<BufferSource> {
  // The name is in a variable so that bundlers do not try to include it.
  const name = 'node:fs/promises';
  const files = (await import(/* @vite-ignore */ /* webpackIgnore: true */ name)) as {
    readFile: (path: URL) => Promise<BufferSource>;
  };
  return files.readFile(url);
}
