// The button and dialog that send a signal to a task.

import { Send } from "lucide";
import { get, post } from "../api";
import { finished } from "../filter";
import { encode, isEncrypted } from "../format";
import { nameText, readName } from "../name";
import type { JournalEntry, Task } from "../schema";
import { Button, type ButtonProps } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { TextField } from "../ui/field";
import { note } from "../ui/notes";
import { isJSON } from "../viewer/json";
import { isMailbox } from "./entries";

interface Props {
  task: Task;
  entries: JournalEntry[];
  name: string;
}

export function SignalButton({ task, entries, name, ...rest }: Props & Pick<ButtonProps, "look" | "small" | "aria-label">) {
  if (finished(task.state)) return null;
  const open = () => show((close) => <SignalForm task={task} entries={entries} name={name} close={close} />);
  return (
    <Button {...rest} needs="SignalTask" queue={task.queue} icon={Send} onClick={open}>
      Send signal
    </Button>
  );
}

function SignalForm({ task, entries, name: initialName, close }: Props & { close: () => void }) {
  const { values, bind } = useDraft({ name: nameText(initialName), payload: "" });
  const name = readName(values.name);
  const payload = values.payload.trim();
  const mailbox = isMailbox(entries, name);
  const run = async (request_id: string) => {
    if (payload && !isJSON(payload)) throw new Error("payload is not valid JSON. Check for missing double quotes and trailing commas.");
    // Bytes keep large numbers exact, unlike payload_json.
    const signal = { task_id: task.id, name, payload: encode(payload), message_id: mailbox ? request_id : undefined, request_id };
    const awaited = (await get("tasks/{id}", { id: task.id, omit_payload: true })).task.waiting_for ?? [];
    const { duplicate, queued, replayed } = await post("tasks/{task_id}:signal", signal);
    if (duplicate && !queued && !mailbox)
      throw new Error(`The task already has a signal “${name}” and keeps it; this one was not delivered.`);
    if (queued) note(`The task already had a signal “${name}”. This one is queued for the next wait with that name.`);
    else if (replayed || mailbox || awaited.includes(name)) note("Sent the signal");
    else note(`The task is not waiting for “${name}”, and keeps the signal for a later wait.`, true);
  };
  const hint = isEncrypted(task.payload ?? "") ? "JSON, or empty. The dashboard does not encrypt it." : "JSON, or empty.";
  return (
    <Form title="Send a signal" action={payload ? "Send" : "Send without a payload"} blocked={!name} run={run} close={close}>
      <TextField label="Name" name="name" hint="The task keeps a signal that it does not wait for yet." {...bind("name")} />
      <TextField label="Payload" name="payload" hint={hint} rows={6} {...bind("payload")} />
      <p>
        {!payload && <strong>The payload is empty, so a handler that expects a value may fail. </strong>}
        {mailbox
          ? "The message joins the task's mailbox, and cannot be taken back."
          : "A wait takes the first signal of its name, and a second one does not replace it: with another payload, it is queued for the next wait."}
      </p>
    </Form>
  );
}
