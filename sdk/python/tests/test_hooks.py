"""Enqueue hooks see the tasks of every path."""

import asyncio
import contextlib
import contextvars
import itertools
import json
import logging
import threading

import rowlock
from rowlock import Graph, InvalidError, NewBatch, NewTask, current_task, hooks, outbox, steps
from tests.application import Case, labels


class Hooks(Case):
    def hook(self, register, hook):
        register(hook)
        self.addCleanup(hooks.remove, hook)

    def test_every_path(self):
        before, after, tenant = [], {}, contextvars.ContextVar("tenant", default="")
        t = self.task(labels, labels={"own": "1"})

        def new(name):
            return t.new().with_labels({"path": name})

        def add_tenant(task):
            before.append(task.options["labels"].get("path"))
            task.options["labels"]["tenant"] = tenant.get()

        self.hook(rowlock.before_enqueue, add_tenant)
        self.hook(rowlock.after_enqueue, lambda task, task_id: after.update({task_id: task}))
        tenant.set("ada")
        self.client.enqueue(new("one"))
        self.client.enqueue("labels", queue=self.queue, labels={"path": "by kind"})
        asyncio.run(self.client.aenqueue(new("async")))
        self.client.enqueue_many([new("many")])
        asyncio.run(self.client.aenqueue_many([new("async many")]))
        self.client.workflows.enqueue(Graph().add("a", new("graph")))
        self.client.send(None, "mailbox", unique="key", start=new("message"))
        batch = self.client.batches.enqueue(NewBatch(on_success=new("callback")), [new("member")])
        row = json.loads(outbox.statement([new("outbox")])[1])[0]
        self.client.schedules.put("hooks", "@yearly", new("schedule"))
        sent = ["one", "by kind", "async", "many", "async many", "graph", "message", "member"]
        self.assertEqual(before, [*sent, "callback", "outbox", "schedule"])
        self.assertEqual([self.client.get(i).labels for i in after], [new.options["labels"] for new in after.values()])
        self.assertEqual(
            [(self.client.get(i).labels["path"], self.client.get(i).labels["tenant"]) for i in after], [(p, "ada") for p in sent]
        )
        self.assertEqual((row["labels"]["tenant"], t.default_options["labels"]), ("ada", {"own": "1"}))
        self.start(t)
        callback = self.client.batches.wait(batch.batch_id, 60).on_success
        self.assertEqual(self.client.result(callback.task_id, 60), {"own": "1", "path": "callback", "tenant": "ada"})

    def stored(self):
        return self.client.call("GET", f"/v1/schedules/{self.queue}")["schedule"]

    def test_a_schedule_gets_the_changes_that_need_no_request(self):
        tenant, local, schedules = contextvars.ContextVar("tenant"), threading.local(), self.client.schedules
        tenant.set("acme")
        local.user = "ada"
        self.hook(rowlock.before_enqueue, lambda t: t.with_labels({"tenant": tenant.get()}))
        self.hook(rowlock.before_enqueue, lambda t: t.with_options({"fair_key": t.payload["customer"]}))
        self.hook(rowlock.before_enqueue, lambda t: t.with_labels({"user": local.user}))
        trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
        new = NewTask("sync", {"customer": "c"}, {"queue": self.queue, "trace_context": trace})

        with self.assertLogs("rowlock", "WARNING") as logs:
            schedules.put(self.queue, "@yearly", new)
            tasks = [self.stored()["task"]]
            schedules.put(self.queue, "@yearly", Graph().add("a", new).add("b", new, after="a"))
            tasks += self.stored()["workflow"]["tasks"]
            schedules.put_batch(self.queue, "@yearly", NewBatch(on_success=new), [new])
            tasks += [self.stored()["batch"]["on_success"], *self.stored()["batch"]["tasks"]]
        self.assertEqual([(t["fair_key"], t["labels"], t["trace_context"]) for t in tasks], [("c", {}, "")] * 5)
        self.assertIn("is left out, because it raises LookupError", logs.output[0])

    def test_a_hook_restarts_no_ended_schedule(self):
        @self.task
        def sync(customer: str) -> None:
            raise rowlock.Permanent("gone")

        def put(customer):
            return self.client.schedules.put(self.queue, "@every 1s", sync.new(customer), end_after_failures=1)

        put("a")
        self.addCleanup(self.client.schedules.delete, self.queue)
        rowlock.Worker([sync], client=self.client, max_tasks=1).run()
        self.assertEqual(self.stored()["ended"], "max_failures")

        self.hook(rowlock.before_enqueue, lambda t: t.with_options({"fair_key": t.payload["customer"]}))
        self.assertEqual(put("a").ended, "max_failures")
        self.assertEqual((put("b").ended, self.stored()["task"]["fair_key"]), ("", "b"))

    def test_a_child_is_seen_once_in_the_context_of_its_parent(self):
        calls, child = [], self.task(labels)

        @self.task
        def parent() -> list:
            handle = steps.spawn("child", child)
            return [handle.id, handle.result()]

        receipt = parent.enqueue()
        self.hook(rowlock.before_enqueue, lambda t: calls.append(t.kind) or t.with_labels({"parent": current_task().id}))
        self.hook(rowlock.after_enqueue, lambda _, task_id: calls.append(task_id))
        self.start(parent, child)
        child_id, seen = receipt.result(60)
        self.assertEqual((calls, seen), (["labels", child_id], {"parent": receipt.id}))

    def test_registered_middleware_wraps_handlers_wherever_they_run(self):
        tenant = contextvars.ContextVar("tenant", default="none")

        def use_tenant(running):
            token = tenant.set(running.labels["tenant"])
            yield
            tenant.reset(token)

        def in_thread() -> str:
            return tenant.get()

        async def on_loop() -> str:
            return tenant.get()

        self.assertRaisesRegex(InvalidError, "@contextmanager", rowlock.around_task, use_tenant)
        self.hook(rowlock.around_task, contextlib.contextmanager(use_tenant))
        tasks = [self.task(fn, labels={"tenant": "ada"}) for fn in (in_thread, on_loop)]
        self.start(*tasks)
        clients = {"worker": self.client, "eager": rowlock.Client(eager=True), "double": rowlock.testing.Memory().client}
        for (name, client), t, timeout in itertools.product(clients.items(), tasks, (None, 60)):
            with self.subTest(name, kind=t.kind, timeout=timeout):
                self.assertEqual(client.enqueue(t.options(timeout=timeout).new()).result(60), "ada")

    def test_errors_and_replacements(self):
        t = self.task(labels)
        self.hook(rowlock.before_enqueue, lambda new: 1 / 0 if new.options.get("priority") else NewTask("other", None, new.options))
        for send in (self.client.enqueue_many, lambda tasks: self.client.batches.enqueue(NewBatch("refused"), tasks)):
            self.assertRaises(ZeroDivisionError, send, [t.new(), t.options(priority=1).new()])
        self.assertNotIn("refused", [b.name for b in self.client.batches.list()])
        self.hook(rowlock.after_enqueue, lambda *_: 1 / 0)
        with self.assertLogs("rowlock", logging.ERROR):
            for _ in range(2):
                t.options(request_id="replaced").enqueue()
        self.assertEqual([found.kind for found in self.client.list(queue=self.queue)], ["other"])
        self.assertRaisesRegex(InvalidError, "not async", rowlock.before_enqueue, asyncio.sleep)
