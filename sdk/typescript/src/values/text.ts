/** The server keeps this much of an error message. */
export const MAX_MESSAGE = 4 << 10;

/** Returns valid Unicode of at most `limit` bytes in UTF-8. Lone surrogates, which the server rejects, become U+FFFD. */
export function truncate(text: string, limit: number): string {
  const bytes = Buffer.from(text.slice(0, limit + 1));
  return bytes.toString("utf8", 0, characterBoundary(bytes, limit));
}

/** The most continuation bytes of one character in UTF-8. */
const MAX_CONTINUATIONS = 3;

/** Divides bytes into parts of at most `limit` bytes that can be decoded one by one. The bytes need not be valid UTF-8. */
export function* splitText(bytes: Uint8Array, limit: number): Generator<Uint8Array> {
  let rest = bytes;
  while (rest.length > 0) {
    const end = Math.max(characterBoundary(rest, limit), limit - MAX_CONTINUATIONS);
    yield rest.subarray(0, end);
    rest = rest.subarray(end);
  }
}

/** Returns the largest offset up to `limit` at which UTF-8 can be split. */
export function characterBoundary(bytes: Uint8Array, limit: number): number {
  let end = Math.min(bytes.length, limit);
  while (end > 0 && ((bytes[end] ?? 0) & 0xc0) === 0x80) end--; // a continuation byte
  return end;
}
