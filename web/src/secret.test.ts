import { expect, test } from "vitest";
import { sha256 } from "./secret";
import { seeded } from "./testing";

test("the hash is that of Web Crypto, for each length of padding", async () => {
  const random = seeded(4);
  for (let length = 0; length < 200; length++) {
    const text = String.fromCharCode(...Array.from({ length }, () => random(128)));
    const want = new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(text)));
    expect(sha256(text)).toBe(Array.from(want, (b) => b.toString(16).padStart(2, "0")).join(""));
  }
});
