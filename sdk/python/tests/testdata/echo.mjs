// A TypeScript SDK worker for test_languages.py: its step streams what it reads from another task's stream, and returns that result.
import { Client, steps, task } from "../../../typescript/dist/esm/index.js";

const rowlock = new Client();
const echo = task("echo", { queue: "typescript" }, ({ id }) =>
  steps.run("answer", async () => {
    for await (const event of rowlock.stream(id, "answer")) {
      if (event.type === "result") return event.value;
      steps.stream(event.text);
    }
  }),
);
await rowlock.work(echo);
