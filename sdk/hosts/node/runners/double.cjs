module.exports = (n) => Uint8Array.of(2 * n);
