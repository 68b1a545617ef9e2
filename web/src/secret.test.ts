import { expect, test } from "vitest";
import { newSecret } from "./secret";

test("the server gets the token's ID and SHA-256", async () => {
  const { secret, stored } = newSecret();
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(secret)));
  expect(secret).toMatch(new RegExp(`^rowlock_${stored.id}_[a-z2-7]{52}$`));
  expect(stored.hash).toBe(`sha256:${Array.from(hash, (b) => b.toString(16).padStart(2, "0")).join("")}`);
});
