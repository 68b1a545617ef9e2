import { Client, task } from "../../../sdk/typescript/dist/esm/index.js";
import { concurrency, nap } from "./nap.mjs";

await new Client().worker([task("nap", nap)], { concurrency }).run();
