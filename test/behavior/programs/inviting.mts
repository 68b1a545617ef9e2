// The application of failures.sh in TypeScript. With arguments, it runs that command instead of the worker.
import { Client, failureHandler, steps, task } from "@rowlock/sdk";

type Invitation = { user: string };

function draft(): string {
  const text = "welcome ".repeat(100);
  steps.stream(text);
  return text;
}

const sorry = failureHandler("sorry", ({ user }: Invitation, { failure }) => [user, failure.kind, failure.reason]);

const invite = task("invite", { queue: "invites", maxAttempts: 1, onFailure: sorry }, async ({ user }: Invitation) => {
  await steps.run("draft", draft);
  if (user !== "ada") throw new Error("no mailbox");
});

const client = new Client();
const [command, argument = ""] = process.argv.slice(2);
switch (command) {
  case "configure":
    await client.queues.set("invites", { deadLetterRetention: "1h", keepStepValues: true });
    break;
  case "invite":
    console.log((await client.enqueue(invite, { user: argument })).id);
    break;
  case "read":
    for await (const event of client.stream<string>(argument, "draft")) {
      if (event.type === "result") console.log(event.value.length);
    }
    break;
  case "delete":
    await client.delete([argument], { onlyState: "dead_letter" });
    break;
  default:
    await client.worker(invite).run();
}
