"""The transport policy as scenarios. Each receives a `Run` (see run.py) for one SDK."""

import time

from network import PROXIED_HOST, Relay
from processes import eventually

KB = 1000


def errors(result):
    return [receipt.get("error") for receipt in result["receipts"]]


def transient_responses_are_retried(run):
    nginx = run.nginx()
    run.connect(nginx.address)
    for status in (429, 408, 500, 502, 503, 504, 200, 404):  # a 404 is transient because the address has worked
        with nginx.failing(status):
            before = nginx.count(status)
            run.send_enqueue([10])
            eventually(f"a {status} is retried", lambda: nginx.count(status) > before + 2)  # noqa: B023
        assert errors(result := run.receive()) == [None], result
    run.check_stored()


def permanent_responses_are_not_retried(run):
    nginx = run.nginx()
    for status, expected in ((403, ["denied"]), (404, ["invalid", "other"])):
        run.connect(nginx.address)
        with nginx.failing(status):
            assert errors(result := run.enqueue([10]))[0] in expected, result
        assert nginx.count(status) <= 2  # the request for the feature level, and the call


def errors_say_whether_the_request_may_have_been_applied(run):
    nginx = run.nginx()
    run.connect(nginx.address, retry_for=0)  # with retries, the time limit could end the last attempt, whose outcome is then unknown
    assert errors(result := run.enqueue([10])) == [None], result
    for status, expected in ((429, "unavailable"), (502, "unknown_outcome")):
        with nginx.failing(status):
            assert errors(result := run.enqueue([10])) == [expected], result


def calls_fail_over(run):
    busy, broken, lost, good = (run.nginx() for _ in range(4))
    with busy.failing(429), broken.failing(500), lost.failing(404):
        run.connect(lost.address, busy.address, broken.address, good.address)
        assert errors(result := run.enqueue([10])) == [None], result
    run.check_stored()


def a_write_leaves_a_silent_server(run):
    # Only a probe can end the attempt, whose timeout is 10 s. Each SDK's own tests check the exact limits with a fake clock.
    relay, second = run.own(Relay(run.nginx().address)), run.nginx()
    run.connect(relay.address, second.address, retry_for=9.5)
    assert errors(result := run.enqueue([10])) == [None], result
    relay.muted = True
    assert errors(result := run.enqueue([10])) == [None], result
    run.check_stored()


def a_call_stays_at_a_member_that_knows_the_new_leader(run):
    if run.sdk == "go":  # nginx cannot produce gRPC error details; package client tests this
        return
    first, second = run.nginx(), run.nginx()
    run.connect(first.address, second.address)
    with first.failing(501):
        run.send_enqueue([10])
        eventually("the call is retried at the same address", lambda: first.count(501) > 2)
    assert errors(result := run.receive()) == [None], result
    run.check_stored()


def a_broken_tls_handshake_is_retried(run):
    relay = run.own(Relay(run.nginx(certificate=run.certificate).address, resets=4))
    run.connect(relay.address, tls=True)
    assert errors(result := run.enqueue([10])) == [None], result
    assert relay.resets == 0


def a_request_whose_response_is_lost_is_applied_once(run):
    relay = run.own(Relay(run.nginx().address))
    run.connect(relay.address)
    run.enqueue([10])
    relay.muted = True
    run.send_enqueue([10])
    eventually("the task is stored", lambda: len(run.server.task_ids(run.queue)) == 2)
    relay.cut()
    relay.muted = False
    assert errors(result := run.receive()) == [None], result
    run.check_stored()


def a_413_splits_a_bulk_request(run):
    nginx = run.nginx(max_body="100k")
    run.connect(nginx.address)
    sizes = [8 * KB] * 20 + [200 * KB] + [8 * KB] * 20
    result = run.enqueue_many(sizes, request_id=run.queue)
    assert (result.get("error"), errors(result)) == ("partial", [None] * 20 + ["invalid"] + [None] * 20), result
    again = run.enqueue_many(sizes, request_id=run.queue)
    assert [r.get("id") for r in again["receipts"]] == [r.get("id") for r in result["receipts"]]
    run.check_stored()


def a_413_splits_calls_that_share_a_request(run):
    run.connect(run.nginx(max_body="100k").address)
    assert errors(result := run.enqueue([8 * KB] * 40)) == [None] * 40, result
    run.check_stored()


def a_request_that_may_have_been_applied_is_not_split(run):
    broken, small = run.nginx(), run.nginx(max_body="100k")
    run.connect(broken.address, small.address)
    run.enqueue([10])  # otherwise the request for the feature level would fail over first
    with broken.failing(502):
        result = run.enqueue_many([8 * KB] * 20, request_id=run.queue)
    assert (set(errors(result)) if result.get("error") == "partial" else {result.get("error")}) == {"unknown_outcome"}, result
    run.check_stored()


def a_task_that_is_too_large_fails_alone(run):
    run.connect(run.nginx().address)
    assert errors(result := run.enqueue([10, 10_000 * KB])) == [None, "invalid"], result
    result = run.enqueue_many([10, 1100 * KB, 10])
    assert (result.get("error"), errors(result)) == ("partial", [None, "invalid", None]), result
    run.check_stored()


def an_interrupted_bulk_enqueue_returns_receipts(run):
    run.connect(run.nginx(enqueue="limit_req zone=one_a_minute;").address, retry_for=5)
    result = run.enqueue_many([200 * KB] * 16)
    assert result.get("error") == "partial" and len(result["receipts"]) == 16, result
    assert None in errors(result) and set(errors(result)) <= {None, "unavailable", "unknown_outcome"}, result
    run.check_stored()


def retry_for_bounds_the_whole_call(run):
    # Health checks succeed and enqueue requests hang, so that only a deadline can end the calls. The attempt timeout is 10 s.
    hanging = run.own(Relay(run.upstream))
    hanging.muted = True
    run.connect(run.nginx(enqueue_to=hanging.address).address, retry_for=1)
    start = time.monotonic()
    result = run.enqueue([10] * 50, stagger=0.01)
    assert time.monotonic() - start < 9
    assert set(errors(result)) <= {"unavailable", "unknown_outcome"}, result


def a_path_prefix_is_used(run):
    run.connect(run.nginx(prefix="/team/tasks").address + "/team/tasks/")
    assert errors(result := run.enqueue([10])) == [None], result
    run.check_stored()


def proxy_variables_are_used(run):
    # Every other scenario has the variables too, and would fail if it used the proxy for a loopback address.
    for tls in (False, True):
        run.proxy.upstream = run.nginx(certificate=run.certificate if tls else None).address
        run.connect(f"{PROXIED_HOST}:{run.proxy.upstream.rpartition(':')[2]}", tls=tls)
        assert errors(result := run.enqueue([10])) == [None], result
    run.check_stored()


def a_worker_outlasts_proxy_errors(run):
    nginx = run.nginx(prefix="/tasks")
    relay = run.own(Relay(nginx.address))
    run.connect(relay.address + "/tasks")
    with nginx.failing(429):
        run.work()
        eventually("the worker retries", lambda: nginx.count(429) > 1)
    for status in (429, 404, 500):
        run.server.run_task(run.queue)
        with nginx.failing(status):
            before = nginx.count(status)
            relay.cut()
            eventually("the worker retries", lambda: nginx.count(status) > before + 3)  # noqa: B023
    run.server.run_task(run.queue)


CLIENT = [
    transient_responses_are_retried,
    permanent_responses_are_not_retried,
    errors_say_whether_the_request_may_have_been_applied,
    calls_fail_over,
    a_write_leaves_a_silent_server,
    a_call_stays_at_a_member_that_knows_the_new_leader,
    a_broken_tls_handshake_is_retried,
    a_request_whose_response_is_lost_is_applied_once,
    a_413_splits_a_bulk_request,
    a_413_splits_calls_that_share_a_request,
    a_request_that_may_have_been_applied_is_not_split,
    a_task_that_is_too_large_fails_alone,
    an_interrupted_bulk_enqueue_returns_receipts,
    retry_for_bounds_the_whole_call,
    a_path_prefix_is_used,
    proxy_variables_are_used,
]
WORKER = [a_worker_outlasts_proxy_errors]
