/** The same as index.cjs for `oxide-kv/client`. */
require('../bin/require-node.cjs');

// oxlint-disable-next-line no-underscore-dangle -- that is its name
const loaded = require('node:module')._load(`${__dirname}/../dist/src/public/client.js`);
module.exports = loaded ?? require('../dist/src/public/client.js');
