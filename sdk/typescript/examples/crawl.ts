// A crawl whose pages wait for their children. Two slots are enough, because a waiting task holds none.
import { setTimeout as pause } from "node:timers/promises";
import { Client, handle, steps, task } from "@rowlock/sdk";

async function fetchLinks(url: string): Promise<string[]> {
  console.error(`fetch ${url}`);
  await pause(20);
  return url.split("/").length > 3 ? [] : ["a", "b", "c"].map((page) => `${url}/${page}`);
}

const crawl = task<string, number>("crawl", { queue: "pages" });
const crawler = handle(crawl, async (url) => {
  const links = await steps.run("fetch", () => fetchLinks(url));
  const counts = await steps.all(links.map((link) => steps.spawn(link, crawl, link)));
  return counts.reduce((sum, count) => sum + count, 1);
});

const rowlock = new Client();
// With a request ID, a restart of this program finds the same task.
const receipt = await rowlock.enqueue(crawl, "example.com", { requestId: "crawl-example" });
const working = rowlock.work(crawler, { concurrency: 2 });
console.log(`crawled ${await rowlock.result(receipt)} pages`);
rowlock.close();
await working;
// Output:
// crawled 40 pages
