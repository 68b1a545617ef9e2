// Runs the chats and their calls of the model. Run `npm run worker`.
import { Client } from "@rowlock/sdk";
import { chat } from "./agent.js";
import { askModel } from "./llm.js";

await new Client().work([chat, askModel]);
