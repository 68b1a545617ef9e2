"""The application of failures.sh in Python. As a program, it runs the command that its arguments name."""
# ruff: noqa: D103, T201

import sys

from rowlock import Client, Failure, failure_handler, steps, task


def draft() -> str:
    text = "welcome " * 100
    steps.stream(text)
    return text


@failure_handler(kind="sorry")
def sorry(failure: Failure, user: str) -> list[str]:
    return [user, failure.kind, failure.reason, failure.summary]


@task(queue="invites", kind="invite", max_attempts=1, on_failure=sorry)
def invite(user: str) -> None:
    steps.run("draft", draft)
    if user != "ada":
        raise LookupError("no mailbox")


def main(client: Client, command: str, argument: str = "") -> None:
    if command == "configure":
        client.queues.set("invites", dead_letter_retention_seconds=3600, keep_step_values=True)
    elif command == "invite":
        print(invite.enqueue(argument).id)
    elif command == "read":
        for event in client.stream(argument, "draft"):
            if event.result:
                print(len(event.result.decode(str)))
    else:
        client.delete(argument, only_state="dead_letter")


if __name__ == "__main__":
    main(Client(), *sys.argv[1:])
