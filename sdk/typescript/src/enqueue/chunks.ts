// Divides a list among requests.
//
// A retry under the same request ID must be divided in the same way, even by another version of the SDK. So the limits and the IDs of
// this file cannot change.
import { createHash } from "node:crypto";

/** The most items in one request. */
const MAX_ITEMS = 1_000;
/** The most bytes of tasks in one enqueue request. */
export const MAX_ENQUEUE_BYTES = 2 << 20;
/** The servers' limit for a request ID, in bytes. */
const MAX_REQUEST_ID = 64;
/** How many hexadecimal digits of its hash stand for an ID that leaves no room for a suffix. */
const HASH_LENGTH = 32;

/** What limits the size of a chunk. */
export interface ChunkLimit<T> {
  maxBytes: number;
  sizeOf(item: T): number;
}

/** Returns the end of the chunk that starts at an index. A chunk has at least one item. */
export function chunkEnd<T>(list: readonly T[], from: number, { maxBytes, sizeOf }: ChunkLimit<T>): number {
  const last = Math.min(list.length, from + MAX_ITEMS);
  let bytes = 0;
  for (let i = from; i < last; i++) {
    bytes += sizeOf(list[i] as T);
    if (bytes > maxBytes && i > from) return i;
  }
  return last;
}

/** Reports whether a request ID is within the servers' limit. */
export function fitsRequestId(id: string): boolean {
  return Buffer.byteLength(id) <= MAX_REQUEST_ID;
}

/** Returns the ID for a part of a request, if the request has one. */
export function derivedId(id: string | undefined, suffix: string): string | undefined {
  if (id === undefined) return undefined;
  if (fitsRequestId(id + suffix)) return id + suffix;

  const hash = createHash("sha256").update(id).digest("hex");
  return hash.slice(0, HASH_LENGTH) + suffix;
}
