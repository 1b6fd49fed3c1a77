/**
 * Opens a page of a folder, prints the text of its `<pre>`, and fails unless that ends with "done":
 *
 *     node open.mjs FOLDER PAGE
 */

import { Site } from '../site.mjs';

const [folder = '.', path = ''] = process.argv.slice(2);
await using site = await Site.open(folder);
const page = await site.page(path);
const text = page.locator('pre');
try {
  await text.filter({ hasText: /^done$/m }).waitFor();
} catch {
  process.exitCode = 1;
}
console.log(await text.textContent());
