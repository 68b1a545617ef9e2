// The example of docs/guides/payload-encryption.md.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, openKeyring } from "@rowlock/sdk";

const directory = mkdtempSync(join(tmpdir(), "keys-"));
process.chdir(directory);
process.on("exit", () => rmSync(directory, { recursive: true }));
execFileSync(process.env.ROWLOCK_BINARY ?? "rowlock", ["key", "create", "payload.keys"]);

// #region keys
const client = new Client({ codec: openKeyring("payload.keys") });
// #endregion

const receipt = await client.enqueue("welcome", "Ada");
assert.equal((await client.get(receipt.id)).payload, "Ada");
assert.ok((await new Client().get(receipt.id)).payload instanceof Uint8Array);
