import { bigserial, integer, jsonb, pgTable, text, timestamp, uuid } from "drizzle-orm/pg-core";

// #region table
export const rowlockOutbox = pgTable("rowlock_outbox", {
  id: uuid().primaryKey().defaultRandom(),
  position: bigserial({ mode: "number" }).unique("rowlock_outbox_position_key"),
  task: jsonb().notNull(),
  sentAt: timestamp("sent_at", { withTimezone: true }),
  error: text(),
  retryAt: timestamp("retry_at", { withTimezone: true }),
  tries: integer().notNull().default(0),
});
// #endregion
