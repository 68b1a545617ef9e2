// XChaCha20-Poly1305, as in draft-irtf-cfrg-xchacha-03: ChaCha20-Poly1305 with a subkey, which HChaCha20 derives from the key and
// the first 16 bytes of the nonce. For large values, the runtime's cipher is several times as fast as one in JavaScript.
//
// The CommonJS build bundles @noble/ciphers into this file, because it is an ES module, which Jest cannot `require` without a flag.
import { createCipheriv, createDecipheriv } from "node:crypto";
import { hchacha, xchacha20poly1305 } from "@noble/ciphers/chacha.js";

/** The size of the tag that follows the ciphertext. */
export const TAG = 16;

const CIPHER = "chacha20-poly1305";
const CONSTANT = wordsOf(Buffer.from("expand 32-byte k"));
const NONCE_PREFIX = 16;

let native: boolean | undefined;

/** Reports whether the runtime has the cipher. Bun does not, nor does Node.js in FIPS mode. */
function isNative(): boolean {
  try {
    native ??= Boolean(createCipheriv(CIPHER, Buffer.alloc(32), Buffer.alloc(12), { authTagLength: TAG }));
  } catch {
    native = false;
  }
  return native;
}

/** Returns the parts of the ciphertext and its tag, which also authenticates `associated`. */
export function encrypt(key: Buffer, nonce: Buffer, data: Uint8Array, associated: Buffer): Uint8Array[] {
  if (!isNative()) return [xchacha20poly1305(key, nonce, associated).encrypt(data)];
  const cipher = createCipheriv(CIPHER, subkeyOf(key, nonce), shortNonce(nonce), { authTagLength: TAG });
  cipher.setAAD(associated, { plaintextLength: data.length });
  return [cipher.update(data), cipher.final(), cipher.getAuthTag()];
}

/** Reverses `encrypt`, or throws if the tag does not match. */
export function decrypt(key: Buffer, nonce: Buffer, sealed: Buffer, associated: Buffer): Buffer {
  if (!isNative()) return Buffer.from(xchacha20poly1305(key, nonce, associated).decrypt(sealed));
  const decipher = createDecipheriv(CIPHER, subkeyOf(key, nonce), shortNonce(nonce), { authTagLength: TAG });
  decipher.setAAD(associated, { plaintextLength: sealed.length - TAG });
  decipher.setAuthTag(sealed.subarray(-TAG));
  const data = decipher.update(sealed.subarray(0, -TAG));
  decipher.final(); // checks the tag
  return data;
}

function subkeyOf(key: Buffer, nonce: Buffer): Uint32Array {
  const subkey = new Uint32Array(8);
  hchacha(CONSTANT, wordsOf(key), wordsOf(nonce.subarray(0, NONCE_PREFIX)), subkey);
  return subkey;
}

/** Returns the 12-byte nonce that goes with the subkey. */
function shortNonce(nonce: Buffer): Buffer {
  return Buffer.concat([Buffer.alloc(4), nonce.subarray(NONCE_PREFIX)]);
}

/** Copies the bytes, because a view of them may not be aligned. */
function wordsOf(bytes: Buffer): Uint32Array {
  return new Uint32Array(new Uint8Array(bytes).buffer);
}
