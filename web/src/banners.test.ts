import { h, render } from "preact";
import { expect, test, vi } from "vitest";
import { Banners } from "./banners";
import { stubFetch } from "./testing";

test("every page names a damaged member, although another member serves it", async () => {
  const member = (id: string, condition: object) => ({ member: { id, role: "voter" }, reachable: true, condition });
  const members = [member("n0", {}), member("n1", { damage: { confirmed: true } }), member("n2", { damage: { confirmed: false } })];
  stubFetch((url) => Response.json(url.includes("members") ? { members } : { node_id: "n0", leader_id: "n0" }));
  const box = document.createElement("div");
  render(h(Banners, {}), box);
  await vi.waitFor(() => expect(box.textContent).toBe("Member n1 has damaged files. View the remedy"), 30_000);
  render(null, box);
}, 60_000);
