// Package intake reads and decodes API requests within a memory budget. gRPC and HTTP use the same
// three steps, after they have authenticated the client:
//
//  1. Receive. The message is read into a buffer that is charged as it grows, so a declared length
//     reserves nothing. This step never waits for memory: it evicts slow senders or refuses the
//     request.
//  2. Admit. The request waits until the memory to decode and handle it is available. Only complete
//     messages get this far, so no client can hold that memory by sending slowly.
//  3. Decode. Lists and maps are counted against limits that derive from the protobuf descriptors,
//     before they are allocated.
//
// Workers, unauthenticated services and all other requests have separate shares of the budget.
package intake
