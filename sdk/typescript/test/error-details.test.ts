// With payload keys, the text of an error is stored encrypted beside its class. secrets.test.ts checks that no plain copy is stored.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Client, type Codec, keyringOf, Permanent, type RowlockError, type TaskInfo, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { serverForFile } from "./server.ts";

const keys = keyringOf(
  "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c",
);
const { server, client: withKeys } = await serverForFile({ config: { codec: keys } });
const { client: atLevel14 } = await serverForFile({ config: { codec: keys }, maxLevel: 14 });

const charge = task("charge", { maxAttempts: 1 }, (text: string) => {
  throw text === "chosen" ? new Permanent("Your card has expired") : new RangeError(text);
});

/** Runs a task that fails with a text, and returns its dead letter. */
async function fail(client: Client, text: string): Promise<TaskInfo> {
  const receipt = await client.enqueue(charge, text);
  await client.work(charge, { maxTasks: 1, stopOn: [] });
  return client.get(receipt);
}

/** Returns the message and the detail of a task's only error. */
function texts({ errors: [error] }: TaskInfo): unknown[] {
  return [error?.message, error?.detail];
}

describe("the detail of an error", { timeout: 60_000 }, () => {
  for (const [name, client] of Object.entries({ server: withKeys, "test client": new TestClient({ codec: keys }) })) {
    it(`is read from a ${name} with the task, and stays out of messages`, async () => {
      const dead = await fail(client, "card 4242");
      assert.deepEqual(texts(dead), ["RangeError", "card 4242"]);
      assert.deepEqual(texts(await client.get(dead.id, { omitPayload: true })), ["RangeError", undefined]);

      const error = (await client.result(dead.id).catch((e) => e)) as RowlockError;
      assert.doesNotMatch(error.message, /4242/);
      assert.deepEqual(texts(error.cause as TaskInfo), ["RangeError", "card 4242"]);
    });
  }

  it("is stored by TestClient.run", async () => {
    const client = new TestClient({ codec: keys });
    await client.enqueue(charge, "card 4242");
    const ran = await client.run(charge, { throwErrors: false });
    assert.deepEqual(ran.map(texts), [["RangeError", "card 4242"]]);
  });

  it("is hidden from a reader without the key", async (t) => {
    const reader = server.client();
    t.after(() => reader.close());
    const { id } = await fail(withKeys, "card 4242");
    assert.deepEqual(texts(await reader.get(id)), ["RangeError", undefined]);
  });

  it("is cut before it is encrypted", async () => {
    assert.deepEqual(texts(await fail(withKeys, "€".repeat(5_000))), ["RangeError", "€".repeat(1_365)]);
  });

  it("is left out if the message conceals nothing", async (t) => {
    const plain = server.client();
    t.after(() => plain.close());
    assert.deepEqual(texts(await fail(plain, "card 4242")), ["card 4242", undefined]);
    assert.deepEqual(texts(await fail(withKeys, "chosen")), ["Your card has expired", undefined]);
  });

  it("is left out if the codec fails on it, or would not encrypt it", async (t) => {
    const forErrors: Codec["encode"][] = [() => Promise.reject(new Error("unknown subject")), (_, data) => data];
    for (const encodeError of forErrors) {
      const codec: Codec = {
        encode: (subject, data) =>
          subject.startsWith("error:") ? encodeError(subject, data) : keys.encode(subject, data),
        decode: (subject, data) => keys.decode(subject, data),
      };
      const client = server.client({ codec });
      t.after(() => client.close());
      assert.deepEqual(texts(await fail(client, "card 4242")), ["RangeError", undefined]);
    }
  });

  it("is left out below level 15", async () => {
    assert.deepEqual(texts(await fail(atLevel14, "card 4242")), ["RangeError", undefined]);
  });
});
