// Quotas with the use of each limit.

import { Pencil, Trash2 } from "lucide";
import { isAdmin } from "../access";
import { del } from "../api";
import { num } from "../format";
import { Verdict } from "../health/verdict";
import { ManagedBy, mayUndo } from "../owner";
import { rateText } from "../queue-marks";
import type { Quota } from "../schema";
import { Button } from "../ui/basics";
import { ask } from "../ui/dialog";
import { editQuota } from "./form";
import { type Amount, amounts, healthOf, isNearlyUsed, refuses } from "./limits";
import "./table.css";

export function QuotaTable({ quotas }: { quotas: Quota[] }) {
  return (
    <div class="scroll">
      <table class="stacked roomy quotas">
        <thead>
          <tr>
            <th>Pattern</th>
            {amounts.map((a) => (
              <th key={a.field}>{a.name}</th>
            ))}
            <th>Rate</th>
            {isAdmin() && (
              <th>
                <span class="hidden">Actions</span>
              </th>
            )}
          </tr>
        </thead>
        <tbody>
          {quotas.map((q) => (
            <Row key={q.pattern} quota={q} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Row({ quota: q }: { quota: Quota }) {
  const { pattern } = q;
  const health = healthOf(q);
  const remove = () =>
    ask({
      title: `Delete quota ${pattern}?`,
      text: `Its queues and tasks remain, without these limits. ${mayUndo(q)}`,
      action: "Delete",
      danger: true,
      run: (request_id) => del("quotas/{pattern}", { pattern, request_id }),
      done: `Deleted ${pattern}`,
    });
  return (
    <tr>
      <th scope="row">
        {pattern} <Verdict of={health} />
        {health.unhealthy && <div class="faint">{health.reason}</div>}
        <ManagedBy of={q} />
      </th>
      {amounts.map((a) => (
        <Use key={a.field} quota={q} amount={a} />
      ))}
      <td data-limit="Rate" class={refuses(q, "rate") ? "error" : ""}>
        {q.limits.rate?.tasks ? rateText(q.limits.rate) : <span class="faint">No limit</span>}
      </td>
      {isAdmin() && (
        <td class="n">
          <Button small icon={Pencil} aria-label={`Edit ${pattern}`} title="Edit" onClick={() => editQuota(q)} />{" "}
          <Button small icon={Trash2} aria-label={`Delete ${pattern}`} title="Delete" onClick={remove} />
        </td>
      )}
    </tr>
  );
}

function Use({ quota: q, amount }: { quota: Quota; amount: Amount }) {
  const { field, name, format } = amount;
  const limit = num(q.limits[field]);
  const tone = refuses(q, field) ? "full" : isNearlyUsed(q, amount) ? "near" : "";
  return (
    <td data-limit={name}>
      {format(q.use[field])} <span class="faint">{limit ? `of ${format(limit)}` : "· no limit"}</span>
      <div class={limit ? `gauge ${tone}` : "gauge unlimited"} aria-hidden="true">
        {limit > 0 && <i style={{ width: `${Math.min(100, (100 * num(q.use[field])) / limit)}%` }} />}
      </div>
    </td>
  );
}
