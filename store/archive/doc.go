// Package archive implements the backup container: one object with a body, a manifest that
// describes the body, and a trailer that locates and authenticates both.
//
//	magic line   "rowlock archive 1\n"
//	body         the data, compressed with zstd and, if there are recipients, encrypted with age
//	manifest     JSON (Manifest), with the sizes and SHA-256 digests of the stored body and of the original data
//	trailer      148 bytes at fixed offsets: length and SHA-256 of the manifest, the public key and the Ed25519 signature
//	             of magic line and manifest (zeros without a key), a CRC-32C of the trailer, "RLKTRAIL"
//
// The container is written as a stream, so nothing has to be known before the body ends, and it is
// read from the end. Every byte is covered: the framing has only one valid form, the manifest and
// the trailer have checksums, and the manifest has the body's digest. A truncated, modified or
// unfinished object is therefore rejected with a reason. A modified object with recomputed digests
// is rejected if the reader requires a signing key.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// The manifest is not encrypted. Anyone who can read the object can read its sizes, counts, times
// and digests.
package archive
