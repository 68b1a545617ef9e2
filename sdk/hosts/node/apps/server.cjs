// A web server without a shutdown hook. Like many, it has a dependency that listens to signals through signal-exit.
const { createServer } = require("node:http");
const { onExit } = require("signal-exit");
const { placeOrder, startWorker } = require("./shop.cjs");

onExit(() => {});
void startWorker().then(() => {
  const server = createServer(async (request, response) => response.end(await placeOrder(request.url)));
  server.listen(0, "127.0.0.1", () => console.log(`Local: http://127.0.0.1:${server.address().port}`));
});
