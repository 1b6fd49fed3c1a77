/** The module omits worker groups, which would add to every page's download. @internal */

import { InvalidArgumentError } from './generated.js';

/** @internal */
export const consume: (...ignored: unknown[]) => Promise<void> = () =>
  Promise.reject(new InvalidArgumentError('worker groups require @kimberlite/client'));
