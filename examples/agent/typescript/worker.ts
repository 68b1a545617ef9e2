// Runs the chats and their calls of the model. Run `npm run worker`.
import { Client } from "@rowlock/sdk";
import { chat } from "./agent.ts";
import { askModel } from "./llm.ts";

await new Client().work([chat, askModel]);
