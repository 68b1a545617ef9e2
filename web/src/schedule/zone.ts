import type { Schedule } from "../schema";

/** A schedule's times are shown in the zone of its expression. */
export const zoneOf = (s: Schedule) => s.spec.time_zone || "UTC";
