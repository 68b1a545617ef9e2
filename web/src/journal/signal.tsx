// The button and dialog that send a signal to a task.

import { Send } from "lucide";
import { useState } from "preact/hooks";
import { post } from "../api";
import { finished } from "../filter";
import { encode, isEncrypted } from "../format";
import type { Task } from "../schema";
import { Button, type ButtonProps } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { Field } from "../ui/field";
import { isJSON } from "../viewer/json";

export function SignalButton({ task, name, ...rest }: { task: Task; name: string } & Pick<ButtonProps, "look" | "small" | "aria-label">) {
  if (finished(task.state)) return null;
  const open = () => show((close) => <SignalForm task={task} initialName={name} close={close} />);
  return (
    <Button {...rest} needs="SignalTask" queue={task.queue} icon={Send} onClick={open}>
      Send signal
    </Button>
  );
}

function SignalForm({ task, initialName, close }: { task: Task; initialName: string; close: () => void }) {
  const [name, setName] = useState(initialName);
  const [text, setText] = useState("");
  const payload = text.trim();
  const run = async (request_id: string) => {
    if (payload && !isJSON(payload)) throw new Error("payload is not valid JSON. Check for missing double quotes and trailing commas.");
    // Bytes keep large numbers exact, unlike payload_json.
    const { duplicate } = await post("tasks/{task_id}:signal", { task_id: task.id, name, payload: encode(payload), request_id });
    if (duplicate) throw new Error(`The task has already received “${name}”. It keeps the first payload; this one was not delivered.`);
  };
  const hint = isEncrypted(task.payload ?? "") ? "JSON, or empty. The dashboard does not encrypt it." : "JSON, or empty.";
  return (
    <Form title="Send a signal" action="Send" done="Sent the signal" blocked={!name} run={run} close={close}>
      <Field label="Name" name="name" hint="The task keeps a signal that it does not wait for yet.">
        <input autofocus={!initialName} spellcheck={false} value={name} onInput={(e) => setName(e.currentTarget.value)} />
      </Field>
      <Field label="Payload" name="payload" hint={hint}>
        <textarea autofocus={!!initialName} rows={6} spellcheck={false} value={text} onInput={(e) => setText(e.currentTarget.value)} />
      </Field>
    </Form>
  );
}
