// A workflow's graph as SVG.

import { ChevronDown, ChevronRight } from "lucide";
import { useRef, useState } from "preact/hooks";
import { count, plural, word } from "../format";
import { href } from "../route";
import type { Task } from "../schema";
import { Icon } from "../ui/icon";
import type { Drawing, Edge, Stack } from "./drawing";
import { isFold } from "./folds";
import { nodeHeight } from "./layout";
import { clipMiddle } from "./names";
import { errorOf, isRetrying, isRootFailure, nameOf, stateOf } from "./steps";

export const maxLabel = 30;

/** Labels have a monospace font, so that their length gives their width. */
const characterWidth = 7.25;
const labelMargins = 38;

export const widthFor = (labels: string[]) =>
  2 * Math.ceil((labelMargins + characterWidth * Math.max(19, ...labels.map((l) => l.length))) / 2);

interface PictureProps {
  drawing: Drawing;
  scale: number;
  labels: Map<string, string>;
  toggle: (fold: string) => void;
}

/** The edges of the node with the pointer or the focus stand out, because a bundle of edges cannot be followed. */
export function Picture({ drawing: { width, height, nodeWidth, edges, stacks }, scale, labels, toggle }: PictureProps) {
  const [pointed, setPointed] = useState("");
  const point = ({ target }: Event) => setPointed((target as Element).closest("[data-node]")?.getAttribute("data-node") ?? "");
  const leave = () => setPointed("");
  const pointedEdges = edges.filter((e) => e.ends.includes(pointed));
  return (
    // biome-ignore lint/a11y/noSvgWithoutTitle: the enclosing group has the label, and a title would be a tooltip everywhere
    <svg
      width={width * scale}
      height={height * scale}
      viewBox={`0 0 ${width} ${height}`}
      onPointerMove={point}
      onPointerLeave={leave}
      onFocusIn={point}
      onFocusOut={leave}
    >
      {edges.map((e) => (
        <EdgePath key={e.key} of={e} tone={e.passed && !e.onFailure ? "passed" : ""} />
      ))}
      {pointedEdges.map((e) => (
        <EdgePath key={e.key} of={e} tone="pointed" />
      ))}
      {stacks.map((s) => (
        <StackNodes key={s.group.id} stack={s} width={nodeWidth} labels={labels} toggle={() => toggle(s.group.id)} />
      ))}
    </svg>
  );
}

function EdgePath({ of: { path, onFailure }, tone }: { of: Edge; tone: string }) {
  return (
    <path class={`edge ${tone} ${onFailure ? "on-failure" : ""}`} d={path}>
      {onFailure && <title>Runs if the previous step fails</title>}
    </path>
  );
}

interface StackProps {
  stack: Stack;
  width: number;
  labels: Map<string, string>;
  toggle: () => void;
}

function StackNodes({ stack, width, labels, toggle }: StackProps) {
  const { group, corner, nodes } = stack;
  const box = useRef<SVGGElement>(null);
  // The button can be hundreds of steps away.
  const collapse = (e: KeyboardEvent) => {
    if (e.key !== "Escape" || !stack.expanded) return;
    box.current?.querySelector("button")?.focus();
    toggle();
  };
  return (
    // biome-ignore lint/a11y/noStaticElementInteractions: the key events come from the button and the links within
    <g ref={box} class={group.matched ? undefined : "context"} transform={`translate(${corner.x} ${corner.y})`} onKeyDown={collapse}>
      {isFold(group) && nodes.length > 0 && <rect class="tray" x="-4" y="-4" width={width + 8} height={stack.height + 8} rx="11" />}
      {isFold(group) && <FoldNode stack={stack} width={width} labels={labels} toggle={toggle} />}
      {nodes.map(({ step, top }) => (
        <StepNode key={step.id} step={step} top={top} width={width} label={labels.get(nameOf(step))} />
      ))}
    </g>
  );
}

function FoldNode({ stack: { group, tallies, foldHeight, expanded }, width, labels, toggle }: StackProps) {
  const counts = tallies.map((t) => `${count(t.count)} ${t.text}`);
  const description = `${group.name}, ${plural(group.steps.length, "step")}: ${counts.join(", ")}`;
  const tone = group.steps.some(isRootFailure) ? "failed" : group.steps.some((t) => t.state === "dead_letter") ? "not-run" : "";
  return (
    <foreignObject width={width} height={foldHeight}>
      <button type="button" class={`fold ${tone}`} aria-expanded={expanded} data-node={group.id} title={description} onClick={toggle}>
        <strong>
          <Icon of={expanded ? ChevronDown : ChevronRight} size={14} />
          {labels.get(group.name)}
        </strong>
        {tallies.map((t, i) => (
          <span key={t.text} class={`is-${t.tone}`}>
            <i />
            {counts[i]}
          </span>
        ))}
      </button>
    </foreignObject>
  );
}

function StepNode({ step, top, width, label }: { step: Task; top: number; width: number; label: string | undefined }) {
  const error = step.state === "dead_letter" || isRetrying(step) ? errorOf(step) : undefined;
  const kind = nameOf(step).includes(step.kind) && step.kind ? "" : step.kind || step.queue;
  const state = word(stateOf(step));
  const room = Math.floor((width - labelMargins) / characterWidth) - state.length;
  return (
    <a href={href(["tasks", step.id])} data-node={step.id}>
      <g transform={`translate(0 ${top})`} class={`node is-${stateOf(step)} ${isRootFailure(step) ? "failed" : ""}`}>
        <title>{`${nameOf(step)}: ${error?.summary ?? error?.message ?? state}`}</title>
        <rect width={width} height={nodeHeight} rx="8" />
        <circle cx="16" cy="19" r="4" />
        <text class="label" x="28" y="23">
          {label}
        </text>
        <text class="small" x="28" y="38">
          {step.reason === "dependency_failed" ? word(step.reason) : kind ? `${state} · ${clipMiddle(kind, room)}` : state}
        </text>
      </g>
    </a>
  );
}
