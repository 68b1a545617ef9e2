// Package doctor diagnoses a cluster from the host on which it runs, such as a member's host, an
// operator's machine or a worker's pod. It modifies nothing. Each check produces a finding, and
// each problem comes with a suggested fix. To detect file corruption, use 'rowlock check'.
package doctor
