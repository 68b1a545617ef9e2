"""The functions of an admin page that keeps a schedule for each customer."""
# No worker: the stored schedules are checked.

from rowlock import ChangedMeanwhileError, InvalidError, default_client, task


# region page
@task(queue="mail")
def digest(customer: int, to: str) -> None: ...


def sign_up(customer: int, to: str) -> None:
    call = digest.new(customer, to)
    default_client().schedules.put(f"customer-{customer}.digest", "0 8 * * mon", call, etag="none")


def show(customer: int) -> dict[str, str]:
    found = default_client().schedules.get(f"customer-{customer}.digest")
    assert found.task
    to = found.task.decode_payload()["to"]
    return {"cron": found.spec.expression, "zone": found.spec.time_zone, "to": to, "etag": found.etag}


def save(customer: int, form: dict[str, str]) -> str:
    try:
        default_client().schedules.update(
            f"customer-{customer}.digest",
            expression=form["cron"],
            in_zone=form["zone"],
            task=digest.new(customer, form["to"]),
            etag=form["etag"],
        )
    except ChangedMeanwhileError:
        return "Someone else has changed this schedule. Reload the page."
    except InvalidError as error:
        return f"Not saved: {error}"
    return "Saved."


def close_account(customer: int) -> None:
    schedules = default_client().schedules
    for found in schedules.list(f"customer-{customer}."):
        schedules.delete(found.name)


# endregion

if __name__ == "__main__":
    sign_up(4, "ada@example.com")
    sign_up(42, "bob@example.com")
    opened = show(42)
    edited = opened | {"cron": "0 9 * * fri", "zone": "Europe/Berlin", "to": "eve@example.com"}
    assert save(42, opened | {"cron": "every friday"}).startswith("Not saved")
    assert save(42, opened | {"zone": "Europe/Atlantis"}).startswith("Not saved")
    assert save(42, edited) == "Saved."
    assert save(42, opened | {"to": "late@example.com"}).startswith("Someone else")
    assert show(42) | {"etag": opened["etag"]} == edited

    close_account(4)
    assert [s.name for s in default_client().schedules.list()] == ["customer-42.digest"]
