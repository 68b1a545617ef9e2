// Package outbox enqueues each row of an outbox table in PostgreSQL or SQLite exactly once, in
// order for its keys, and deletes it. Package client/outbox inserts the rows. The package links no
// database driver, because programs import it through client/outbox/relay.
//
// # Exactly once
//
// Every request for a row has the same request ID, also after a rejection, because a request of a
// frozen relay can arrive at any time. The servers apply the first request that they accept, replay
// its response to the others, and do not record rejections. A row is deleted only after such a
// response. Rows that share a request each have their own ID in it, so the grouping is irrelevant.
//
// The servers forget a request ID after a day, so sent_at records the earliest time at which a
// request for the row can have been applied. It is committed before the first request. If the
// servers may have forgotten that time, the row waits for an operator. Two rules keep a row that is
// only rejected from getting that old:
//
//   - A relay that set sent_at itself, and whose request was certainly not applied, clears it.
//   - If another relay may have sent the row, a rejection proves only that no request has been
//     applied so far, so sent_at moves to the time of the claim. The same holds for the rows that
//     wait behind it.
//
// # Order
//
// A row is settled when the servers have acknowledged it, when it is rejected for a lasting reason,
// or when it waits for an operator. A relay sends a row only after every earlier row that shares a
// key with it is settled. It knows that from a response that it received, or from the table, which
// records only what a relay has learned. See index for why it overlooks no earlier row.
//
// The first request for a row is thus made after the earlier rows' tasks exist, and any later
// request for those is a replay, which changes nothing. The argument needs no lock, so it holds
// with several relays, frozen relays and expired claims. A request without a response settles
// nothing: the row is repeated before the next one is sent.
//
// There are two limits. A row counts as earlier only if it has a lower position and was committed
// first, which leaves the order of overlapping transactions open. A row that was settled without a
// task loses its place, so if a later request for it succeeds, its task follows those of later
// rows.
//
// # Work
//
// The work for a row does not depend on the number of other rows. An index reads the table into a
// backlog in memory, which orders the rows of each key. A lane paces the retries of each queue. A
// batch takes rows from the lanes, and is claimed, sent and recorded together.
package outbox
