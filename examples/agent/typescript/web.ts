// Serves the page, and connects it to the chats' tasks. Run `npm run web`.
import { createHash, randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { Client, RowlockError } from "@rowlock/sdk";
import { z } from "zod";
import { chat, type View } from "./agent.ts";

const client = new Client();
const page = readFileSync(new URL("../index.html", import.meta.url));

const Repeatable = z.object({ id: z.string().min(1).max(36) }); // the page sends the same ID if it repeats a request
const Text = Repeatable.extend({ text: z.string().min(1).max(4000) });
const Approval = z.object({ call: z.string(), approved: z.boolean() });
const Stop = z.object({ turn: z.int() });

class HttpError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

function sessionOf(request: IncomingMessage): string | undefined {
  return request.headers.cookie?.match(/(?:^|; )session=([^;]+)/)?.[1];
}

/** Identifies the user by a random cookie. Replace this with your application's login. */
function userOf(request: IncomingMessage): string {
  const session = sessionOf(request);
  if (!session) throw new HttpError(401, "Open the page first.");
  return createHash("sha256").update(session).digest("hex");
}

async function ownChat(request: IncomingMessage, id: string): Promise<string> {
  const user = userOf(request);
  const found = await client.get(id).catch((e) => {
    if (!RowlockError.is(e, "invalid") && !RowlockError.is(e, "not_found")) throw e;
  });
  if (found?.queue !== "chat" || found.labels?.owner !== user) throw new HttpError(404, "There is no such chat.");
  return found.id;
}

async function bodyOf<T>(request: IncomingMessage, schema: z.ZodType<T>): Promise<T> {
  let text = "";
  for await (const chunk of request.setEncoding("utf8")) {
    text += chunk;
    if (text.length > 100_000) throw new HttpError(413, "The request is too large.");
  }
  return schema.parse(JSON.parse(text));
}

async function route(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const json = (body: object) => void response.setHeader("Content-Type", "application/json").end(JSON.stringify(body));
  const target = `${request.method} ${request.url?.split("?")[0]}`;
  if (target === "GET /") {
    const cookie = `session=${randomBytes(32).toString("hex")}; HttpOnly; SameSite=Lax; Path=/`;
    if (!sessionOf(request)) response.setHeader("Set-Cookie", cookie);
    return void response.setHeader("Content-Type", "text/html").end(page);
  }
  if (target === "POST /chats") {
    const owner = userOf(request);
    const body = await bodyOf(request, Repeatable);
    const requestId = createHash("sha256").update(`${owner}/${body.id}`).digest("hex"); // at most 64 bytes
    const { id } = await client.enqueue(chat, undefined, { labels: { owner }, requestId });
    return json({ id });
  }
  const [, method, id, action] = target.match(/^(\w+) \/chats\/([^/]+)\/(\w+)$/) ?? [];
  if (!id) throw new HttpError(404, "There is no such page.");
  const chatId = await ownChat(request, id);
  switch (`${method} ${action}`) {
    case "GET events":
      return events(chatId, response);
    case "POST message": {
      const body = await bodyOf(request, Text);
      await client.send(chatId, "inbox", body.text, { messageId: `inbox/${body.id}` });
      return json({});
    }
    case "POST approval": {
      const { call, approved } = await bodyOf(request, Approval);
      await client.signal(chatId, `${call}/approval`, approved);
      return json({});
    }
    case "POST stop": {
      const mailbox = `stop/${(await bodyOf(request, Stop)).turn}`;
      await client.send(chatId, mailbox, null, { messageId: mailbox });
      return json({});
    }
    default:
      throw new HttpError(404, "There is no such page.");
  }
}

async function events(chatId: string, response: ServerResponse): Promise<void> {
  const closed = new AbortController();
  const { signal } = closed;
  if (response.destroyed) return;
  response.on("close", () => closed.abort());
  response.setHeader("X-Accel-Buffering", "no"); // nginx would hold the events back
  response.writeHead(200, { "Content-Type": "text/event-stream", "Cache-Control": "no-store" }).flushHeaders();
  const send = (event: string, data: unknown) =>
    new Promise((sent) => response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`, sent));
  try {
    await follow(chatId, send, signal);
  } catch (e) {
    // Unless the chat has ended, the browser connects again.
    if (RowlockError.is(e) && e.reason === "task_ended") await send("end", (await client.get(chatId)).state);
    else if (!signal.aborted) console.error(`the events of chat ${chatId} failed:`, e);
  } finally {
    response.end();
  }
}

async function follow(chatId: string, send: (event: string, data: unknown) => Promise<unknown>, signal: AbortSignal) {
  for (let after = 0; ;) {
    const saved = await client.waitForCheckpoint(chatId, "view", { after, signal });
    after = saved.number;
    const view = saved.valueOmitted ? { messages: [] } : (saved.value as View); // a finished task drops a very large one
    await send("view", view);
    if (!view.answering) continue;
    try {
      for await (const event of client.stream(view.answering, "answer", { signal })) {
        // The next view has the result.
        if (event.type !== "result") await send(event.type, event.type === "text" ? event.text : "");
      }
    } catch (e) {
      if (!RowlockError.is(e, "state")) throw e; // the answer was stopped or has failed, as the next view shows
    }
  }
}

function httpError(e: unknown): HttpError {
  if (e instanceof HttpError) return e;
  if (RowlockError.is(e, "not_found")) return new HttpError(404, "There is no such chat.");
  if (RowlockError.is(e, "state")) return new HttpError(409, "It is too late for that.");
  if (RowlockError.is(e, "invalid") || e instanceof z.ZodError || e instanceof SyntaxError)
    return new HttpError(400, "The request is invalid.");
  console.error(e);
  return new HttpError(500, "The request failed.");
}

createServer((request, response) => {
  route(request, response).catch((e) => {
    const { status, message } = httpError(e);
    if (!response.headersSent) response.writeHead(status, { "Content-Type": "text/plain" }).end(message);
  });
}).listen(Number(process.env.PORT ?? 8000), "127.0.0.1");
