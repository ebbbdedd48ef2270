/** The same as index.cjs for `oxide-kv/simulate`. */
// oxlint-disable-next-line no-underscore-dangle -- that is its name
const loaded = require('node:module')._load(`${__dirname}/../dist/src/public/simulate.js`);
module.exports = loaded ?? require('../dist/src/public/simulate.js');
