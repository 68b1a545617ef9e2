// Shows the parts of a payload that an edit changes, wherever they are.

import { Fragment } from "preact";
import { commonEnds } from "../ui/text-change";
import type { Replacement } from "./payload-fields";

const context = 40;
const longest = 400;

const clip = (text: string) => (text.length > longest ? `${text.slice(0, longest / 2)} … ${text.slice(-longest / 2)}` : text);

/** A replacement without the start and the end that it leaves as they are. */
function narrow({ offset, before, after }: Replacement): Replacement {
  const { start, end } = commonEnds(before, after);
  return { offset: offset + start, before: before.slice(start, before.length - end), after: after.slice(start, after.length - end) };
}

/** Changes that lie in each other's context share an excerpt. */
function excerptsOf(payload: string, replacements: Replacement[]) {
  const excerpts: { from: number; to: number; changes: (Replacement & { lead: string })[] }[] = [];
  for (const change of replacements.map(narrow)) {
    let last = excerpts.at(-1);
    if (!last || change.offset - last.to > 2 * context) {
      const from = Math.max(change.offset - context, 0);
      last = { from, to: from, changes: [] };
      excerpts.push(last);
    }
    last.changes.push({ ...change, lead: payload.slice(last.to, change.offset) });
    last.to = change.offset + change.before.length;
  }
  return excerpts;
}

const sides = [
  { title: "Before", side: "before", Mark: "del" },
  { title: "After", side: "after", Mark: "ins" },
] as const;

export function EditPreview({ payload, replacements }: { payload: string; replacements: Replacement[] }) {
  return (
    <dl class="edit-example">
      {excerptsOf(payload, replacements).flatMap(({ from, to, changes }) =>
        sides.map(({ title, side, Mark }) => (
          <Fragment key={side + from}>
            <dt>{title}</dt>
            <dd class="code">
              {from > 0 && "…"}
              {changes.map((change) => (
                <Fragment key={change.offset}>
                  {change.lead}
                  <Mark>{clip(change[side])}</Mark>
                </Fragment>
              ))}
              {payload.slice(to, to + context)}
              {to + context < payload.length && "…"}
            </dd>
          </Fragment>
        )),
      )}
    </dl>
  );
}
