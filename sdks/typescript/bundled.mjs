// Bundlers take this file of a platform's package, because none of them can read an addon.

/** The address of the bundle, where its format has one. */
export const bundleUrl = import.meta.url;

/** The address of the addon. Bundlers that understand this form copy the file. */
export const addonUrl = () => new URL('./kimberlite.node', import.meta.url).href;
