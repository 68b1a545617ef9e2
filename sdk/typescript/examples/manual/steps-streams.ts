// The examples of docs/guides/steps-streams.md.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { Client, steps, task } from "@rowlock/sdk";

const page = new EventEmitter();
const shown: string[] = [];
function show(text: string): void {
  shown.push(text);
  page.emit("shown");
}

async function* askModel(_question: string): AsyncGenerator<string> {
  const first = once(page, "shown");
  yield "Hello";
  await first;
  yield ", world";
}

// #region write
const chat = task("chat", async (question: string) => {
  await steps.run("answer", async () => {
    let answer = "";
    for await (const piece of askModel(question)) {
      steps.stream(piece);
      answer += piece;
    }
    return answer;
  });
});
// #endregion

const client = new Client();
const working = client.work([chat]);
const { id } = await client.enqueue(chat, "Hello?");
const { signal } = new AbortController();

// #region read
let text = "";
for await (const event of client.stream<string>(id, "answer", { signal })) {
  if (event.type === "text") text += event.text;
  else if (event.type === "restart") text = "";
  else text = event.value;
  show(text);
}
// #endregion

assert.deepEqual([shown[0], shown.at(-1)], ["Hello", "Hello, world"]);
client.close();
await working;
