// The frame around every page: navigation, banners and dialogs.

import {
  Bell,
  Boxes,
  CalendarClock,
  Compass,
  Cpu,
  Gauge,
  Inbox,
  KeyRound,
  Layers,
  LayoutDashboard,
  ListChecks,
  Lock,
  LogOut,
  Menu,
  Search,
  Server,
  Shapes,
  SquareStack,
  Workflow,
  X,
} from "lucide";
import { useEffect, useRef, useState } from "preact/hooks";
import { isAdmin, know, scope, signedIn, signOut } from "./access";
import { Banners } from "./banners";
import { useCounted } from "./counted";
import { num, plural } from "./format";
import { useStatus } from "./health/members";
import { Access } from "./pages/access";
import { Alerts } from "./pages/alerts";
import { Batches } from "./pages/batches";
import { Cluster } from "./pages/cluster";
import { DeadLetters } from "./pages/dead-letters";
import { Kinds } from "./pages/kinds";
import { Operations } from "./pages/operations";
import { Overview } from "./pages/overview";
import { Queues } from "./pages/queues";
import { Quotas } from "./pages/quotas";
import { Schedules } from "./pages/schedules";
import { SignIn } from "./pages/sign-in";
import { TaskPage } from "./pages/task";
import { Tasks } from "./pages/tasks";
import { Workers } from "./pages/workers";
import { Workflows } from "./pages/workflows";
import { openPalette } from "./palette";
import type { Place } from "./place";
import { useGet } from "./query";
import { href, type Route, restoreScroll, useRoute } from "./route";
import type { Selection, WhoAmIResponse } from "./schema";
import { session } from "./session";
import { useStore } from "./store";
import { localZone, utc } from "./time";
import { TokenNotice } from "./token-notice";
import { Button, Empty } from "./ui/basics";
import { Dialogs } from "./ui/dialog";
import { Icon } from "./ui/icon";
import { Mark } from "./ui/mark";
import { Notes, note } from "./ui/notes";
import "./app.css";

const places: Place[] = [
  { path: "", name: "Overview", icon: LayoutDashboard, page: Overview },
  { path: "tasks", name: "Tasks", icon: ListChecks, page: Tasks },
  { path: "dead-letters", name: "Dead letters", icon: Inbox, page: DeadLetters },
  { path: "queues", name: "Queues", icon: Layers, page: Queues },
  { path: "kinds", name: "Kinds", icon: Shapes, page: Kinds },
  { path: "schedules", name: "Schedules", icon: CalendarClock, page: Schedules },
  { path: "workflows", name: "Workflows", icon: Workflow, page: Workflows },
  { path: "batches", name: "Batches", icon: Boxes, page: Batches },
  { path: "operations", name: "Operations", icon: SquareStack, page: Operations },
  { path: "workers", name: "Workers", icon: Cpu, page: Workers },
  { path: "quotas", name: "Quotas", icon: Gauge, page: Quotas },
  { path: "alerts", name: "Alerts", icon: Bell, page: Alerts, open: isAdmin },
  { path: "cluster", name: "Cluster", icon: Server, page: Cluster },
  { path: "access", name: "Access", icon: KeyRound, page: Access, open: isAdmin },
];

export function App() {
  const route = useRoute();
  const prompt = useStore(session.prompt);
  useStore(utc);
  return (
    <>
      {prompt ? <SignIn why={prompt} /> : <Frame route={route} />}
      <TokenNotice />
    </>
  );
}

function Frame({ route }: { route: Route }) {
  const [open, setOpen] = useState(false);
  const here = route.path[0] ?? "";
  const who = useGet("whoami", {}, { every: 60_000, frame: true });
  know(who.data);
  const seen = places.filter((p) => !p.open || p.open());
  const place = places.find((p) => p.path === here);
  const name = place?.name ?? "Page not found";
  const where = route.path.join("/");
  const first = useRef(true);
  useEffect(() => {
    document.title = `${route.path[1] ?? name} · Rowlock`;
    setOpen(false);
    if (!first.current) document.getElementById("main")?.focus({ preventScroll: true }); // so that screen readers and the Tab key begin there
    first.current = false;
    return restoreScroll();
  }, [where]);
  const find = () => openPalette(seen);
  const latest = useRef(find);
  latest.current = find;
  useEffect(() => {
    const pressed = (e: KeyboardEvent) => {
      if ((e.ctrlKey || e.metaKey) && e.key.toLowerCase() === "k") {
        e.preventDefault();
        latest.current();
      }
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);
  const Shown = here === "tasks" && route.path[1] ? TaskPage : place?.page;
  return (
    <div class={`frame ${open ? "open" : ""}`}>
      <button type="button" class="skip" onClick={() => document.getElementById("main")?.focus()}>
        Skip to content
      </button>
      <aside>
        <div class="brand">
          <a href={href("")} aria-label="Rowlock, overview">
            <Mark />
            Rowlock
          </a>
          <Button class="menu" look="quiet" icon={open ? X : Menu} aria-label="Menu" aria-expanded={open} onClick={() => setOpen(!open)} />
        </div>
        <div class="drawer">
          <button type="button" class="find" onClick={find}>
            <Icon of={Search} />
            <span>Search</span>
            <kbd>Ctrl K</kbd>
          </button>
          <nav aria-label="Pages">
            {seen.map((p) => (
              <a key={p.path} href={href(p.path)} aria-current={p.path === here ? "page" : undefined}>
                <Icon of={p.icon} />
                <span>{p.name}</span>
                {p.path === "dead-letters" && <DeadCount />}
              </a>
            ))}
          </nav>
          <ZoneSwitch />
          <Foot who={who.data} />
        </div>
      </aside>
      <main id="main" tabIndex={-1}>
        <Banners />
        <Scope />
        {who.loading ? null : place && !seen.includes(place) ? (
          <Empty icon={Lock} title="You do not have access to this page">
            <p>{place.name} requires the admin role for all queues.</p>
            <a href={href("")}>Go to the overview</a>
          </Empty>
        ) : Shown ? (
          <Shown route={route} key={where} />
        ) : (
          <Empty icon={Compass} title="Page not found">
            <a href={href("")}>Go to the overview</a>
          </Empty>
        )}
      </main>
      <Dialogs />
      <Notes />
    </div>
  );
}

/** Without this, a quiet page looks as if it covered the whole cluster. */
function Scope() {
  const patterns = scope().join(", ");
  return patterns ? (
    <p class="scope" title={patterns}>
      Your access is limited to these queues: {patterns}
    </p>
  ) : null;
}

const dead: Selection = { states: ["dead_letter"] };

function DeadCount() {
  const { data } = useCounted("retry", dead, 10_000, true);
  const n = num(data?.matched);
  return n ? <em title={plural(n, "dead letter")}>{n > 999 ? "999+" : n}</em> : null;
}

function Foot({ who }: { who: WhoAmIResponse | undefined }) {
  const { data } = useStatus();
  return (
    <div class="foot">
      <span title={data && `Served by member ${data.node_id}`}>
        {data ? `${who?.access_control && who.name ? who.name : data.node_id} · ${data.version}` : "\u00a0"}
      </span>
      {signedIn() && (
        <Button
          small
          look="quiet"
          icon={LogOut}
          aria-label="Sign out"
          title="Sign out"
          onClick={() => signOut().catch((e: Error) => note(e.message, true))}
        />
      )}
    </div>
  );
}

function ZoneSwitch() {
  return (
    <label class="zone" title={`Show times in UTC instead of ${localZone}`}>
      <input type="checkbox" checked={utc.value} onChange={(e) => utc.set(e.currentTarget.checked)} />
      Times in UTC
    </label>
  );
}
