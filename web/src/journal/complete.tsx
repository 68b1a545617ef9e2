// The button and dialog that supply the result of a failing step, like 'rowlock task complete-step'.

import { Check } from "lucide";
import { may } from "../access";
import { post } from "../api";
import { encode, isEncrypted } from "../format";
import type { Task } from "../schema";
import { useDependents } from "../task/dependents";
import { Button } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { TextField } from "../ui/field";
import { isJSON } from "../viewer/json";

interface Props {
  task: Task;
  name: string;
}

export function CompleteButton({ task, name }: Props) {
  // The result is input for a handler, so the user must also be a producer of the queue in which the task runs.
  if (!may("SignalTask", task.origin_queue || task.queue)) return null;
  const open = () => show((close) => <CompleteForm task={task} name={name} close={close} />);
  return (
    <Button small needs="CompleteStep" queue={task.queue} icon={Check} aria-label={`Complete step ${name}`} onClick={open}>
      Complete step
    </Button>
  );
}

function CompleteForm({ task, name, close }: Props & { close: () => void }) {
  const { values, bind } = useDraft({ result: "" });
  const result = values.result.trim();
  const dependents = useDependents([task]);
  const run = async (request_id: string) => {
    if (!isJSON(result)) throw new Error("result is not valid JSON. Check for missing double quotes and trailing commas.");
    // Bytes keep large numbers exact, unlike result_json.
    await post("tasks/{task_id}:complete-step", { task_id: task.id, name, result: encode(result), request_id });
    await dependents.retry(request_id);
  };
  const hint = `JSON, or null if the step returns nothing.${isEncrypted(task.payload ?? "") ? " The dashboard does not encrypt it." : ""}`;
  return (
    <Form
      title="Complete this step by hand?"
      action="Complete the step"
      done="Completed the step"
      blocked={!result || dependents.loading}
      run={run}
      close={close}
    >
      <p class="wrap">
        The task continues without running “{name}”, and its handler receives this result. Do the step's work yourself first.
        {task.state === "dead_letter" && " The dead letter is retried, unless another of its steps can be completed too."}
      </p>
      <TextField label="Result" name="result" hint={hint} rows={6} {...bind("result")} />
      {dependents.offer}
    </Form>
  );
}
