// Generates tokens in the browser, as the command line does. The server gets only the hash, so a request whose response was lost can be
// repeated, and the token is still known.

/** Returns a token, and the fields of the request that stores it. */
export function newSecret() {
  const id = `${randomText(9)}a`; // an ID has 48 bits, so its last character is not free
  const secret = `rowlock_${id}_${randomText(52)}`;
  return { secret, stored: { id, hash: `sha256:${sha256(secret)}` } };
}

const randomText = (length: number) =>
  Array.from(crypto.getRandomValues(new Uint8Array(length)), (b) => "abcdefghijklmnopqrstuvwxyz234567"[b % 32]).join("");

const primes = Array.from({ length: 310 }, (_, i) => i + 2).filter((n, _, all) => all.every((d) => d >= n || n % d !== 0));
const fraction = (root: number) => ((root % 1) * 2 ** 32) | 0;
const rotate = (word: number, bits: number) => (word >>> bits) | (word << (32 - bits));

/** SHA-256 of FIPS 180-4, in hexadecimal. Browsers provide crypto.subtle only with TLS. */
export function sha256(text: string): string {
  const bytes = new TextEncoder().encode(text);
  const padded = new Uint8Array(Math.ceil((bytes.length + 9) / 64) * 64);
  padded.set([...bytes, 0x80]);
  const message = new DataView(padded.buffer);
  message.setUint32(padded.length - 4, bytes.length * 8);

  let hash = primes.slice(0, 8).map((p) => fraction(Math.sqrt(p)));
  for (let block = 0; block < padded.length; block += 64) {
    const schedule: number[] = [];
    let state = hash;
    for (const [i, prime] of primes.entries()) {
      const back = (n: number) => schedule[i - n] ?? 0;
      const s0 = rotate(back(15), 7) ^ rotate(back(15), 18) ^ (back(15) >>> 3);
      const s1 = rotate(back(2), 17) ^ rotate(back(2), 19) ^ (back(2) >>> 10);
      const word = i < 16 ? message.getInt32(block + 4 * i) : (back(16) + s0 + back(7) + s1) | 0;
      schedule.push(word);
      const [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state;
      const t1 = h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + ((e & f) ^ (~e & g)) + fraction(Math.cbrt(prime)) + word;
      const t2 = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      state = [(t1 + t2) | 0, a, b, c, (d + t1) | 0, e, f, g];
    }
    hash = hash.map((word, i) => (word + (state[i] ?? 0)) | 0);
  }
  return hash.map((word) => (word >>> 0).toString(16).padStart(8, "0")).join("");
}
