import type { InputHTMLAttributes } from "preact";
import { Field } from "../ui/field";
import { burstNote, type RateDraft, rateOf } from "./rate";

interface Props {
  values: RateDraft;
  bind: (key: keyof RateDraft) => Pick<InputHTMLAttributes, "value" | "onInput">;
  /** The limit that applies if the number of tasks is empty. */
  otherwise: string;
  /** What the limited tasks do, if not "start". */
  verb?: string;
}

/** The inputs of a rate limit, with the number of tasks that it really allows. */
export function RateFields({ values, bind, otherwise, verb }: Props) {
  const note = burstNote(rateOf(values), verb);
  return (
    <>
      <div class="columns">
        <Field label="Rate limit (tasks)" name="rate" hint={`Default: ${otherwise}`}>
          <input type="number" min="0" step="1" {...bind("tasks")} />
        </Field>
        <Field label="Rate period (seconds)" hint="Default: 1">
          <input type="number" min="0" step="any" {...bind("per")} />
        </Field>
      </div>
      <Field label="Burst (tasks)" name="burst" hint={note || "Default: the number of tasks in one period"}>
        <input type="number" min="0" step="1" {...bind("burst")} />
      </Field>
    </>
  );
}
