import { createHmac, randomBytes } from "node:crypto";
import { performance } from "./clock.js";
import type { Codec } from "./codec.js";
import { LARGE_VALUES, RowlockError } from "./errors.js";
import { readText } from "./text-file.js";
import { decrypt, encrypt, TAG } from "./xchacha.js";

// The format, which docs/INTERNALS.md specifies:
// mark (8) | version (1) | key ID (8) | nonce (24) | XChaCha20-Poly1305 of the data, with its tag (16)
const MARK = Buffer.from("f5726f776c6f636b", "hex");
const VERSION = 1;
const HEADER = MARK.length + 1 + 8;
const NONCE = 24;
/** The number of bytes that encryption adds. */
export const OVERHEAD = HEADER + NONCE + TAG;

/** Returns the start of encrypted data, which names its key. It is empty for other data. */
export function headerOf(data: Buffer): string {
  return data.subarray(0, MARK.length).equals(MARK) ? data.toString("hex", 0, HEADER) : "";
}

/** Starts a reference to a value that a codec has stored elsewhere. */
const REFERENCE = Buffer.concat([MARK, Buffer.of(2)]);

/** Reports whether data stands for a value that is stored elsewhere. */
export function isReference(data: Uint8Array): boolean {
  return REFERENCE.equals(data.subarray(0, REFERENCE.length));
}

/** Reports whether a value above the size limit may fit once a codec has encoded it. */
export function mayShrink(codec: Codec): boolean {
  return !(codec instanceof Ring);
}

/** Reports whether a keyring has keys. Any other codec yields undefined. */
export function ringHasKeys(codec: Codec): boolean | undefined {
  return codec instanceof Ring ? codec.hasKeys : undefined;
}

const SECRET = "rowlock-payload-key-";
/** How often a key file is reloaded: normally, and when a key is missing. */
const FRESH = 10_000;
const AGAIN = 1_000;

interface Key {
  id: string;
  secret: Buffer;
}

/** Encrypts with its first key and decrypts with any of them. Unencrypted data is decoded unchanged. */
export interface Keyring extends Codec {
  encode(subject: string, data: Uint8Array): Uint8Array;
  decode(subject: string, data: Uint8Array): Uint8Array;
}

/** Opens a key file from `rowlock key create`. It is reloaded every 10 s, and sooner if a key is missing. */
export function openKeyring(path: string): Keyring {
  let text: string;
  try {
    text = readText(path);
  } catch (cause) {
    throw new RowlockError("invalid", `the payload keys can't be read: ${(cause as Error).message}`, { cause });
  }
  return new Ring(parseKeys(text, path), path);
}

/** Creates a keyring from the contents of a key file. */
export function keyringOf(text: string): Keyring {
  return new Ring(parseKeys(text, "the keys"), undefined);
}

/** Returns a keyring that encrypts nothing and reports the missing key of encrypted data. */
export function emptyKeyring(): Keyring {
  return new Ring([], undefined);
}

class Ring implements Keyring {
  #read = performance.now();

  constructor(
    private keys: Key[],
    private readonly path: string | undefined,
  ) {}

  get hasKeys(): boolean {
    return this.keys.length > 0;
  }

  encode(subject: string, data: Uint8Array): Uint8Array {
    this.#refresh(FRESH);
    const key = this.keys[0];
    if (!key) return data;
    const header = Buffer.concat([MARK, Buffer.of(VERSION), Buffer.from(key.id, "hex")]);
    const nonce = randomBytes(NONCE);
    const associated = Buffer.concat([header, Buffer.from(subject)]);
    return Buffer.concat([header, nonce, ...encrypt(key.secret, nonce, data, associated)]);
  }

  decode(subject: string, data: Uint8Array): Uint8Array {
    const all = Buffer.from(data.buffer, data.byteOffset, data.byteLength);
    if (!all.subarray(0, MARK.length).equals(MARK)) return data;
    if (isReference(all)) {
      const message = `it is stored elsewhere, and this program lacks the codec that reads it: see ${LARGE_VALUES}`;
      throw new RowlockError("invalid", message, { reason: "stored_elsewhere" });
    }
    if (all.length < OVERHEAD) throw altered();
    if (all[MARK.length] !== VERSION) {
      throw new RowlockError("invalid", "it was encrypted by a later version: update this program", {
        reason: "later_format",
      });
    }
    const id = all.subarray(MARK.length + 1, HEADER).toString("hex");
    const key = this.#find(id);
    if (!key) {
      const message = `encrypted with key ${id}, which this program doesn't have: add it to the payload key file`;
      throw new RowlockError("invalid", message, { reason: "missing_key" });
    }
    const nonce = all.subarray(HEADER, HEADER + NONCE);
    const associated = Buffer.concat([all.subarray(0, HEADER), Buffer.from(subject)]);
    try {
      return decrypt(key.secret, nonce, all.subarray(HEADER + NONCE), associated);
    } catch {
      throw altered();
    }
  }

  #find(id: string): Key | undefined {
    const known = (): Key | undefined => this.keys.find((k) => k.id === id);
    const key = known();
    if (key) return key;
    this.#refresh(AGAIN);
    return known();
  }

  /** Reloads the file if it is older than `age`. If that fails, the current keys are kept. */
  #refresh(age: number): void {
    if (!this.path || performance.now() - this.#read < age) return;
    this.#read = performance.now();
    try {
      this.keys = parseKeys(readText(this.path), this.path);
    } catch {}
  }
}

function altered(): RowlockError {
  const message = "authentication failed: it was changed, or belongs to another task or kind";
  return new RowlockError("invalid", message, { reason: "altered" });
}

/** Parses a key file. Errors never quote its contents. */
function parseKeys(text: string, name: string): Key[] {
  const keys: Key[] = [];
  text.split(/\r?\n/).forEach((line, i) => {
    if (line.trim() === "" || line.trim().startsWith("#")) return;
    const [id, , secret, more] = line.trim().split(/\s+/);
    const wrong = (why: string): RowlockError => new RowlockError("invalid", `${name}, line ${i + 1}: ${why}`);
    if (!id || !secret?.startsWith(SECRET) || more !== undefined) {
      throw wrong(`want a key as 'rowlock key' writes it: its ID, a time, and ${SECRET}…`);
    }
    const key = Buffer.from(secret.slice(SECRET.length), "base64url");
    // The ID is derived from the key, which detects typos.
    if (
      key.length !== 32 ||
      createHmac("sha256", key).update("rowlock payload key ID").digest("hex").slice(0, 16) !== id
    ) {
      throw wrong("the key is incomplete or mistyped: copy the line again");
    }
    keys.push({ id, secret: key });
  });
  if (keys.length === 0)
    throw new RowlockError("invalid", `${name}: no keys found: create one with 'rowlock key create'`);
  return keys;
}
