"""A crawl whose pages wait for their children. Run `python -m rowlock worker crawl --concurrency 2`, then this file.

Two slots are enough, because a waiting task holds none.
"""

import asyncio

from rowlock import steps, task


async def fetch_links(url: str) -> list[str]:
    print(f"fetch {url}", flush=True)
    await asyncio.sleep(0.05)
    return [] if url.count("/") == 3 else [f"{url}/{page}" for page in "abc"]


@task(queue="pages")
async def crawl(url: str) -> int:
    links = await steps.arun("fetch", fetch_links, url)
    children = await steps.aspawn_many({link: crawl.new(link) for link in links}, into=int)
    return 1 + sum(await steps.aall(children))


if __name__ == "__main__":
    print(f"crawled {crawl.enqueue('example.com').result()} pages")

# Output:
# crawled 40 pages
