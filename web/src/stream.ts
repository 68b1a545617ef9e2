// The tab's live stream, POST /v1/live: the server sends the response to each followed request whenever it changes.

import { type ApiRequest, Failure, failureOf, onSlowRequest, open, toFailure } from "./http";
import { session } from "./session";

export interface Subscriber {
  /** The requests to follow, by key. */
  requests(): Map<string, ApiRequest>;
  /** Receives a response, or the Failure of the request. */
  receive(key: string, result: unknown): void;
  /** Called when the server confirms that these responses are still current. */
  confirm(keys: string[]): void;
  /** Called when the stream no longer delivers these requests, which must be polled. */
  lose(keys: string[]): void;
}

const maxRequests = 50;
const silenceLimit = 12_000; // the server sends a heartbeat every 5 s
const gatherDelay = 50; // lets a new page register all its requests
const restDelay = 60_000;
const shortestLife = 1000; // an embedded server ends each stream after a few seconds; an earlier end is a failure

export class LiveStream {
  private current: { abort: AbortController; keys: string[] } | undefined;
  private readonly delivered = new Set<string>();
  private timer: ReturnType<typeof setTimeout> | undefined;
  private failures = 0;
  private notBefore = 0;

  constructor(private readonly subscriber: Subscriber) {
    // A browser has six connections for all its tabs, so hidden tabs and slow requests release the stream's.
    document.addEventListener("visibilitychange", () => this.update());
    onSlowRequest.add(() => this.current && this.suspend(restDelay));
  }

  delivers(key: string): boolean {
    return this.delivered.has(key);
  }

  /** Opens a new stream soon if the set of requests has changed. */
  update() {
    this.timer ??= setTimeout(
      () => {
        this.timer = undefined;
        if (Date.now() < this.notBefore) this.update();
        else void this.connect();
      },
      Math.max(gatherDelay, this.notBefore - Date.now()),
    );
  }

  /** Replaces the stream, so that no response from before now is delivered. */
  restart() {
    this.close();
    this.update();
  }

  private close(): string[] {
    this.current?.abort.abort();
    this.current = undefined;
    const lost = [...this.delivered];
    this.delivered.clear();
    return lost;
  }

  private suspend(delay: number) {
    this.notBefore = Date.now() + delay;
    this.subscriber.lose(this.close());
    this.update();
  }

  private async connect() {
    const requests = [...this.subscriber.requests()].slice(0, maxRequests);
    if (document.hidden || requests.length === 0) return this.subscriber.lose(this.close());
    const keys = requests.map(([key]) => key);
    if (this.current?.keys.length === keys.length && this.current.keys.every((key) => keys.includes(key))) return;
    this.current?.abort.abort();
    this.subscriber.lose([...this.delivered].filter((key) => !keys.includes(key) && this.delivered.delete(key)));
    const stream = { abort: new AbortController(), keys };
    this.current = stream;

    const token = session.token;
    const began = Date.now();
    const answered = new Set<string>();
    let delay = 0;
    let watchdog = setTimeout(() => {
      delay = restDelay; // probably a proxy that buffers responses
      stream.abort.abort();
    }, silenceLimit);
    try {
      const calls = requests.map(([, { url, body }]) => ({ path: url.slice("v1/".length), body }));
      for await (const events of readEvents({ method: "POST", url: "v1/live", body: { calls } }, stream.abort.signal)) {
        if (this.current !== stream) break;
        clearTimeout(watchdog);
        watchdog = setTimeout(() => stream.abort.abort(), silenceLimit);
        for (const { call, status, answer } of events) {
          const key = keys[call];
          if (key === undefined) continue;
          if (status === 401) return this.suspend(0); // polling finds out whether the token was rotated or revoked
          this.failures = 0;
          this.delivered.add(key);
          answered.add(key);
          this.subscriber.receive(key, status === 200 ? answer : failureOf(status, answer, token));
        }
        this.subscriber.confirm([...this.delivered]);
      }
      if (this.current === stream && answered.size > 0 && Date.now() - began >= shortestLife) {
        this.subscriber.lose([...this.delivered].filter((key) => !answered.has(key) && this.delivered.delete(key)));
        this.current = undefined;
        this.update();
      }
    } catch (e) {
      if (e instanceof Failure && !e.transient && e.status !== 401) delay = restDelay; // for example, a proxy that blocks the route
    } finally {
      clearTimeout(watchdog);
    }
    if (this.current === stream) this.suspend(Math.max(delay, Math.min(500 * 2 ** this.failures++, 10_000) * (0.5 + Math.random())));
  }
}

interface LiveEvent {
  call: number;
  status: number;
  answer: unknown;
}

/** Yields the complete events of each chunk. A heartbeat yields an empty list. */
async function* readEvents(request: ApiRequest, signal: AbortSignal): AsyncGenerator<LiveEvent[]> {
  const token = session.token;
  const response = await open(request, signal);
  if (!response.body || !response.ok || !response.headers.get("Content-Type")?.startsWith("text/event-stream"))
    throw failureOf(response.status, await response.json().catch(toFailure), token);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  const prefix = "event: answer\ndata: ";
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const events = (rest + chunk.value).split("\n\n");
    rest = events.pop() ?? "";
    yield events.filter((event) => event.startsWith(prefix)).map((event) => JSON.parse(event.slice(prefix.length)));
  }
}
