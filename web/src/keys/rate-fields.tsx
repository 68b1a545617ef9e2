import { type Bound, NumberField } from "../ui/field";
import { burstNote, type RateDraft, rateOf } from "./rate";

interface Props {
  values: RateDraft;
  bind: (key: keyof RateDraft) => Bound;
  /** The limit that applies if the number of tasks is empty. */
  otherwise: string;
  /** What the limited tasks do, if not "start". */
  verb?: string;
}

/** The inputs of a rate limit, with the number of tasks that it really allows. */
export function RateFields({ values, bind, otherwise, verb }: Props) {
  const note = burstNote(rateOf(values), verb);
  const needs = !values.tasks && "a rate limit";
  return (
    <>
      <div class="columns">
        <NumberField label="Rate limit (tasks)" name="rate rate.tasks" hint={`Default: ${otherwise}`} {...bind("tasks")} />
        <NumberField label="Rate period (seconds)" name="rate.per_seconds" hint="Default: 1" fractions needs={needs} {...bind("per")} />
      </div>
      <NumberField
        label="Burst (tasks)"
        name="burst"
        hint={note || "Default: the number of tasks in one period"}
        needs={needs}
        {...bind("burst")}
      />
    </>
  );
}
