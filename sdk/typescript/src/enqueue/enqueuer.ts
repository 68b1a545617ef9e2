// The way from a call of `enqueue` to its receipt: encode.ts converts each task to the API's form, and the producer sends it.
import type { ApiClient } from "../api-client.js";
import type { CallOptions } from "../call.js";
import { PartialError, type Receipt } from "../errors.js";
import type { TaskInfo } from "../info.js";
import { mergeOptions, ownOptions, type TaskOptions } from "../options.js";
import { type AnyTaskType, type NewTask, task } from "../task.js";
import { checkShape, checkUnused, severalTasksCheck } from "../unknown-options.js";
import { type EncodedTask, encodeTask } from "./encode.js";
import { withLease } from "./follow-ups.js";
import { Producer } from "./producer.js";
import { expect, type TaskReceipt, withState } from "./receipts.js";

/** The client, as its enqueuer sees it. */
interface EnqueuingClient extends Pick<ApiClient, "link" | "encoding"> {
  get(id: string, options: { omitPayload: true; signal?: AbortSignal }): Promise<TaskInfo>;
}

const checkMany = severalTasksCheck("enqueueMany");

/** Implements the methods of `Client` that enqueue tasks or return receipts. They are documented there. */
export class Enqueuer {
  readonly #producer: Producer;

  constructor(
    private readonly client: EnqueuingClient,
    maxInFlight: number,
  ) {
    this.#producer = new Producer(client.link, maxInFlight);
  }

  async one(what: NewTask | AnyTaskType | string, args: unknown[]): Promise<TaskReceipt> {
    const { added, options } = parseArguments(what, args);
    const encoded = await encodeTask(this.client.encoding, added, options);
    const receipt = await this.#producer.one(withLease(encoded), options);
    expectTask(receipt, added.type, encoded);
    return this.#withState(receipt);
  }

  async many(tasks: readonly NewTask[], options: CallOptions): Promise<TaskReceipt[]> {
    checkMany(options);
    const types = tasks.map((added) => added?.type); // the caller may reuse its array at once
    const encoded = await Promise.all(tasks.map((added) => encodeTask(this.client.encoding, added, options)));
    const receipts = await this.#producer.many(encoded.map(withLease), options);
    for (const [i, receipt] of receipts.entries()) {
      expectTask(receipt, types[i] as AnyTaskType, encoded[i] as EncodedTask);
    }

    const errors = receipts.flatMap((receipt) => receipt.error ?? []);
    if (errors[0]) throw new PartialError(receipts, errors.length, errors[0]);
    return receipts.map((receipt) => this.#withState(receipt));
  }

  /** Returns the receipt of a task that was enqueued earlier. */
  receipt(id: string, type: AnyTaskType | undefined): TaskReceipt {
    const receipt = { id, existing: false };
    expect(receipt, { named: type?.kind ? type : undefined, schema: type?.result });
    return this.#withState(receipt);
  }

  #withState(receipt: Receipt): TaskReceipt {
    return withState(receipt, async (options) => {
      const { state } = await this.client.get(receipt.id, { ...options, omitPayload: true });
      return state;
    });
  }
}

/** Separates the arguments of `enqueue` into the task and the options of the call. Options follow a task, or a type and a payload. */
function parseArguments(
  what: NewTask | AnyTaskType | string,
  args: unknown[],
): { added: NewTask; options: CallOptions } {
  const isNewTask = typeof what === "object" && "type" in what;
  const given = (isNewTask ? args[0] : args[1]) ?? {};
  checkShape(given, "a task");
  const { signal, requestId, ...taskOptions } = ownOptions(given as TaskOptions & CallOptions);
  const options = { signal, requestId };

  if (isNewTask) {
    checkUnused(args[1], "enqueue(type.of(…), payload, options)", "pass the options second");
    return { added: { ...what, options: mergeOptions(what.options, taskOptions) }, options };
  }
  const type = typeof what === "string" ? task<unknown>(what) : what;
  return { added: { type, payload: args[0], options: taskOptions }, options };
}

/** Records in a receipt what was enqueued. The kind is that after the middleware, and only an existing task can have another. */
function expectTask(receipt: Receipt, type: AnyTaskType, encoded: EncodedTask): void {
  const named = receipt.existing ? { kind: encoded.kind, aliases: type.aliases } : undefined;
  expect(receipt, { named, schema: type.result });
}
