import { once } from "node:events";
import { Agent, request } from "node:http";
import { createServer } from "node:http2";
import * as restate from "@restatedev/restate-sdk";
import { chain, drive, versionOf } from "./driver.mjs";

const [ingress, admin] = process.env.BENCH_ADDR.split(",");
const agent = new Agent({ keepAlive: true });

/**
 * Uses node:http, which takes less CPU time than the fetch of Restate's client package.
 * @param {string} url
 * @param {object} body
 */
function post(url, body) {
  return new Promise((resolve, reject) => {
    const receive = (response) => {
      let text = "";
      response.on("error", reject).on("data", (chunk) => (text += chunk));
      response.on("end", () => (response.statusCode < 300 ? resolve(JSON.parse(text)) : reject(new Error(`${url}: ${text}`))));
    };
    request(url, { method: "POST", agent, headers: { "content-type": "application/json" } }, receive)
      .on("error", reject)
      .end(JSON.stringify(body));
  });
}

// A service has the least overhead of Restate's durable handlers, and HTTP/2 keeps an invocation open between its steps.
const handlers = { run: (ctx, input) => chain(input, (name, fn) => ctx.run(name, fn)) };
const services = [restate.service({ name: "bench", handlers })];
const server = createServer(restate.createEndpointHandler({ services })).listen(0, "127.0.0.1");
await once(server, "listening");
await post(`http://${admin}/deployments`, { uri: `http://127.0.0.1:${server.address().port}` });

await drive(`SDK ${versionOf("@restatedev/restate-sdk")}`, (input) => post(`http://${ingress}/bench/run`, input));
