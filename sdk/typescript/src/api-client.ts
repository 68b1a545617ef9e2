import type { query } from "./api.js";
import type { CallOptions } from "./call.js";
import type { Codec } from "./codec.js";
import type { Encoding } from "./enqueue/encode.js";
import type { Call, Caller } from "./transport/caller.js";
import type { Requirement } from "./transport/level.js";

/** The part of `Client` that its services, such as `Queues`, use. They cannot import `Client`, because it imports them. */
export interface ApiClient {
  readonly link: Caller;
  readonly codec: Codec;
  readonly encoding: Encoding;
  call<T>(method: Call["method"], path: string, body?: object, options?: CallOptions): Promise<T>;
  change<T>(
    method: "POST" | "PUT" | "DELETE",
    path: string,
    body?: object,
    options?: CallOptions,
    requires?: Requirement,
  ): Promise<T>;
  pages<T extends object>(path: string, parameters: Parameters<typeof query>[0]): AsyncIterable<T>;
}
