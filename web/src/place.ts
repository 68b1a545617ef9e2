import type { IconNode } from "lucide";
import type { FunctionComponent } from "preact";
import type { Route } from "./route";

/** An entry of the navigation menu. */
export interface Place {
  path: string;
  name: string;
  icon: IconNode;
  page: FunctionComponent<{ route: Route }>;
  /** Whether the user may see the page. By default everyone may. */
  open?: () => boolean;
}
