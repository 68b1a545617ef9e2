"""A bulk insert that many tasks share."""

import os

import psycopg

from rowlock import combine, default_client, task


# region insert
@combine(size=500)  # the function can also be async
def insert(clicks: list[tuple[int, str]]) -> None:
    with psycopg.connect(os.environ["DATABASE_URL"]) as db:
        db.execute(
            "INSERT INTO clicks (id, page) SELECT * FROM unnest(%s::bigint[], %s::text[]) ON CONFLICT (id) DO NOTHING",
            ([number for number, _ in clicks], [page for _, page in clicks]),
        )


@task(queue="clicks", timeout="5m")  # python -m rowlock worker app --concurrency 1000
def click(number: int, page: str) -> None:
    insert((number, page))
    # endregion


if __name__ == "__main__":
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        db.execute("CREATE TABLE clicks (id bigint PRIMARY KEY, page text NOT NULL)")
        # Each click arrives twice.
        for receipt in default_client().enqueue_many(click.new(i // 2, f"/it's/{i // 2}") for i in range(200)):
            receipt.result()
        # The rows of one statement have the same xmin.
        found = db.execute("SELECT count(*), count(DISTINCT xmin::text) < 50 FROM clicks WHERE page = '/it''s/' || id")
        assert found.fetchone() == (100, True)
