// Node takes this file of a platform's package.

const path = require('node:path');

// File tracers, such as that of Next.js, deploy the engine library because its path appears here.
path.join(__dirname, 'libkimberlite_embedded.so');

module.exports = require('./kimberlite.node');
