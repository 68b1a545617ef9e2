// The TypeScript side of the tests. It answers each request on standard input with one line; see peer_test.go.
import { createInterface } from "node:readline";
import { S3 } from "@aws-sdk/client-s3";
import { Client, openKeyring, steps, task } from "@rowlock/sdk";
import { BucketCodec } from "./bucket-codec.ts";

console.info = console.error; // the SDK logs with it, and standard output is for responses

// #region connect
const { S3_URL, S3_KEY_ID, S3_SECRET } = process.env;
if (!S3_URL || !S3_KEY_ID || !S3_SECRET) throw new Error("set S3_URL, S3_KEY_ID and S3_SECRET");
const s3 = new S3({
  endpoint: S3_URL,
  region: "us-east-1",
  credentials: { accessKeyId: S3_KEY_ID, secretAccessKey: S3_SECRET },
  forcePathStyle: true,
});
const codec = new BucketCodec(openKeyring("payload.keys"), s3, "rowlock-values");
const client = new Client({ codec });
// #endregion

interface Text {
  text: string;
  copies: number;
}

const repeat = task("repeat", ({ text, copies }: Text) => text.repeat(copies));
const append = task("append", async ({ text, copies }: Text) => {
  const start = await steps.run("repeat", () => text.repeat(copies));
  return start + (await steps.wait<string>("end"));
});

function work(client: Client, queue: string, refusePlain = false): void {
  void client.work([repeat, append], { queues: [queue], refusePlain });
}

async function answer(action: string, name: string, value: string): Promise<unknown> {
  switch (action) {
    case "work":
      return work(client, name, value === "refuse plain");
    case "work without the codec":
      return work(new Client({ codec: openKeyring("payload.keys") }), name);
    case "enqueue":
      return (await client.enqueue(append, { text: value, copies: 1 }, { queue: name })).id;
    case "signal":
      return void (await client.signal(name, "end", value));
    case "result":
      return client.result(name);
    case "step":
      return (await client.steps(name)).find((step) => step.name === "repeat")?.value;
    case "count": {
      let count = 0;
      for await (const _ of client.list({ queue: name })) count++;
      return String(count);
    }
    case "schedule":
      return void (await client.schedules.put(name, "@yearly", repeat.of({ text: value, copies: 1 })));
    case "encode":
    case "decode":
      return Buffer.from(await codec[action](name, Buffer.from(value, "base64"))).toString("base64");
    default:
      throw new Error(`unknown action ${action}`);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const { action, name, value } = JSON.parse(line);
  const response = await answer(action, name, value).then(
    (value) => ({ value }),
    (error) => ({ error: String(error) }),
  );
  console.log(JSON.stringify(response));
}
