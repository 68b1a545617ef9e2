// The fields for give_up_after and cost, in the forms of a task and of a schedule.

import { type Bound, NumberField } from "../ui/field";

interface Props {
  bind: (key: "giveUp" | "cost") => Bound;
  /** What precedes the fields' names in the server's errors. */
  prefix?: string;
}

export function GiveUpAndCostFields({ bind, prefix = "" }: Props) {
  return (
    <div class="columns">
      <NumberField
        label="Give up after (seconds)"
        name={`${prefix}give_up_after_seconds`}
        hint="No attempt starts later. Default: never"
        fractions
        {...bind("giveUp")}
      />
      <NumberField label="Cost" name={`${prefix}cost`} hint="Starts counted under a rate. Default: 1" {...bind("cost")} />
    </div>
  );
}
