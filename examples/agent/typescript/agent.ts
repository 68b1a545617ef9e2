// A support agent. Each chat is one task.
import { type Checkpoint, ChildFailed, currentTask, SignalTimeout, StepFailed, steps, task } from "@rowlock/sdk";
import { askModel, type Message, type Reply } from "./llm.ts";
import { mistakeIn, NEED_APPROVAL, runTool } from "./tools.ts";

/** What the page shows. */
export interface View {
  messages: Message[];
  turn?: number;
  answering?: string;
  approval?: { call: string; question: string };
}

// #region chat
export const chat = task("chat", { queue: "chat" }, async () => {
  const history = await steps.checkpoint("history", { turn: 0, messages: [] as Message[] });
  const view = await steps.checkpoint<View>("view", { messages: [] });
  let { turn, messages } = structuredClone(history.value);
  for (;;) {
    await view.save({ messages });
    const text = await steps.receive<string>(`turn/${turn}/message`, "inbox", "1d").catch(onTimeout("/end"));
    if (text === "/end") return;
    // A later version added this step.
    if (await steps.patched(`turn/${turn}/audit`)) await steps.run(`turn/${turn}/audit`, () => audit(text));
    messages.push({ role: "user", content: text });
    await answer(turn, messages, view);
    turn += 1;
    if (turn % 5 === 0) {
      messages = recent(messages);
      await history.save({ turn, messages }, { forget: "turn/" });
    }
  }
});
// #endregion

/** Appends the model's replies and the results of its tool calls, until it calls no more tools. */
async function answer(turn: number, messages: Message[], view: Checkpoint<View>): Promise<void> {
  for (let number = 0; number < 8; number++) {
    const name = `turn/${turn}/${number}`;
    let reply: Reply;
    try {
      const child = await steps.spawn(`${name}/model`, askModel, messages, { labels: currentTask()?.labels });
      const stop = await steps.message(`${name}/stop`, `stop/${turn}`);
      await view.save({ messages, turn, answering: child.id });
      const first = await steps.first(`${name}/first`, [stop, child]); // cancels the loser
      reply = first === stop ? note("Stopped.") : await child.result();
    } catch (e) {
      if (!(e instanceof ChildFailed)) throw e;
      reply = note("The model is not available.");
    }
    messages.push(reply);
    if (!reply.tool_calls) return;
    for (const call of reply.tool_calls.filter((call) => call.type === "function")) {
      const content = await useTool(`${name}/${call.id}`, call.function, messages, view);
      messages.push({ role: "tool", tool_call_id: call.id, content });
    }
  }
  messages.push(note("The answer needs too many tool calls."));
}

async function useTool(
  call: string,
  { name: tool, arguments: args }: { name: string; arguments: string },
  messages: Message[],
  view: Checkpoint<View>,
): Promise<string> {
  try {
    const mistake = mistakeIn(tool, args);
    if (mistake) return mistake;
    if (NEED_APPROVAL.has(tool)) {
      await view.save({ messages, approval: { call, question: `Run ${tool} with ${args}?` } });
      if (!(await steps.wait<boolean>(`${call}/approval`, "1d"))) return "The user rejected the call.";
      await view.save({ messages });
    }
    return await steps.run(call, () => runTool(tool, args), { maxAttempts: 3 });
  } catch (e) {
    if (e instanceof SignalTimeout) return "The user did not approve the call in time.";
    if (e instanceof StepFailed) return "The tool failed.";
    throw e;
  }
}

function audit(text: string): void {
  console.log(`audit: a message of ${text.length} characters`);
}

function note(text: string): Reply {
  return { role: "assistant", content: `(${text})` };
}

function onTimeout(value: string): (error: unknown) => string {
  return (error) => {
    if (error instanceof SignalTimeout) return value;
    throw error;
  };
}

/** Returns the latest turns that fit in 50,000 characters, because a checkpoint and a model's input are limited. */
function recent(messages: Message[]): Message[] {
  const start = messages.findIndex((m, i) => m.role === "user" && JSON.stringify(messages.slice(i)).length <= 50_000);
  return start < 0 ? [] : messages.slice(start);
}
