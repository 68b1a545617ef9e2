// Package outbound is the policy for requests to services outside the cluster: buckets, OIDC
// issuers, webhooks, the Kubernetes API and databases. A failure of such a service must neither
// hang nor go unreported.
//
//   - Transport sends HTTP requests through the environment's proxy, trusts a CA file that may be
//     rotated, and aborts stalled requests.
//   - Credentials signs requests and adds headers, from files that may be rotated.
//   - Watchdog is the same stall timeout for other protocols.
//   - Connect retries the first connection to a service.
//   - Plain describes a failed request to the person who configured it.
//   - Outage logs failures without flooding the log.
//
// Only the caller knows whether a request is idempotent, so Transport does not retry.
package outbound
