// Bundlers take this file of a platform's package for browsers and edge runtimes, which have no
// modules of Node. The build then succeeds, and the client reports why it cannot run there.

export {};
