/** The server keeps this much of an error message. */
export const MAX_MESSAGE = 4 << 10;

/** Returns valid Unicode of at most `limit` bytes in UTF-8. Lone surrogates, which the server rejects, become U+FFFD. */
export function truncate(text: string, limit: number): string {
  const bytes = Buffer.from(text.slice(0, limit + 1));
  return bytes.toString("utf8", 0, characterBoundary(bytes, limit));
}

/** Returns the largest offset up to `limit` at which UTF-8 can be split. */
export function characterBoundary(bytes: Uint8Array, limit: number): number {
  let end = Math.min(bytes.length, limit);
  while (end > 0 && ((bytes[end] ?? 0) & 0xc0) === 0x80) end--; // a continuation byte
  return end;
}
