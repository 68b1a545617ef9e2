// Positions a workflow's steps with dagre.

import { layout as arrange, graphlib } from "@dagrejs/dagre";
import type { Task } from "../schema";
import { parentsOf } from "./steps";

export interface Point {
  x: number;
  y: number;
}

export const nodeSize = { width: 176, height: 48 };

export interface Layout {
  width: number;
  height: number;
  centers: Map<string, Point>;
  edges: { from: string; to: string; when?: string; path: string }[];
}

export function layOut(steps: Task[]): Layout {
  const graph = new graphlib.Graph();
  graph.setGraph({ rankdir: "LR", nodesep: 14, ranksep: 44, marginx: 20, marginy: 20 });
  for (const t of steps) graph.setNode(t.id, { ...nodeSize });
  for (const t of steps) for (const p of parentsOf(t)) if (graph.hasNode(p.task_id)) graph.setEdge(p.task_id, t.id, { when: p.when });
  arrange(graph);
  const { width = 0, height = 0 } = graph.graph() as { width?: number; height?: number };

  // dagre may mirror the graph. Steps should read from top to bottom in the order of their definition.
  const lastInColumn = new Map<number, number>();
  let trend = 0;
  for (const { x, y } of steps.map((t) => graph.node(t.id) as Point)) {
    trend += Math.sign(y - (lastInColumn.get(x) ?? y));
    lastInColumn.set(x, y);
  }
  const upright = ({ x, y }: Point) => ({ x, y: trend < 0 ? height - y : y });

  const edges = graph.edges().map((e) => {
    const { points, when } = graph.edge(e) as { points: Point[]; when?: string };
    const [from, to] = [graph.node(e.v) as Point, graph.node(e.w) as Point];
    const detour = points.length > 3 ? points.slice(1, -1) : []; // only an edge that passes other steps needs its inner points
    const route = [{ x: from.x + nodeSize.width / 2, y: from.y }, ...detour, { x: to.x - nodeSize.width / 2, y: to.y }];
    return { from: e.v, to: e.w, when, path: curve(route.map(upright)) };
  });
  return { width, height, centers: new Map(steps.map((t) => [t.id, upright(graph.node(t.id) as Point)])), edges };
}

/** An SVG path that is horizontal at each of its points. */
const curve = (points: Point[]) =>
  points
    .map(({ x, y }, i) => {
      const before = points[i - 1];
      return before ? `C${(before.x + x) / 2} ${before.y} ${(before.x + x) / 2} ${y} ${x} ${y}` : `M${x} ${y}`;
    })
    .join(" ");
