// Generates tokens in the browser, as the command line does. The server gets only the hash, so a request whose response was lost can be
// repeated, and the token is still known.

import { sha256 } from "@noble/hashes/sha2.js"; // browsers provide crypto.subtle only with TLS
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";

/** Returns a token, and the fields of the request that stores it. */
export function newSecret() {
  const id = `${randomText(9)}a`; // an ID has 48 bits, so its last character is not free
  const secret = `rowlock_${id}_${randomText(52)}`;
  return { secret, stored: { id, hash: `sha256:${bytesToHex(sha256(utf8ToBytes(secret)))}` } };
}

const randomText = (length: number) =>
  Array.from(crypto.getRandomValues(new Uint8Array(length)), (b) => "abcdefghijklmnopqrstuvwxyz234567"[b % 32]).join("");
